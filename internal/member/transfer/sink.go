package transfer

import (
	"errors"
	"io"

	"github.com/replkv/replkv/store"
)

// A Sink is the follower's end of a feed. It verifies the stream on its own goroutine, which Close
// and Cancel wait for.
type Sink struct {
	pipe  *io.PipeWriter
	bytes int64
	done  chan struct{}
	in    *store.Incoming // valid after done is closed
	err   error           // valid after done is closed
}

var errTrailing = errors.New("unexpected data after the end of the snapshot stream")

// NewSink begins to receive a state beside s.
func NewSink(s *store.Store) *Sink {
	r, w := io.Pipe()
	k := &Sink{pipe: w, done: make(chan struct{})}
	go func() {
		defer close(k.done)
		k.in, k.err = s.Receive(r)
		r.CloseWithError(errors.Join(k.err, errTrailing))
	}()
	return k
}

func (k *Sink) Write(p []byte) (int, error) {
	n, err := k.pipe.Write(p)
	k.bytes += int64(n)
	return n, err
}

// Close ends the stream. It returns the state, which the caller must install or discard, and the
// size of the stream.
func (k *Sink) Close() (*store.Incoming, int64, error) {
	k.pipe.Close()
	<-k.done
	return k.in, k.bytes, k.err
}

// Cancel discards everything that was received.
func (k *Sink) Cancel() error {
	k.pipe.CloseWithError(errors.New("cancelled"))
	<-k.done
	if k.in != nil {
		return k.in.Discard()
	}
	return nil
}
