package traffic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/kv"
)

// logName is the blob that the application keeps appending to.
const logName = "log"

// logLine is so long that every second Append writes a chunk.
var logLine = []byte(strings.Repeat("x", 2999) + "\n")

func (s *scene) bucket(store kv.KV) blob.Bucket {
	return blob.Bucket{Store: store, Prefix: s.prefix + "blobs/"}
}

// appenders go on until an operation finishes, replaces or deletes the log.
func appenders(s *scene) stream {
	return stream{25, func() func() error {
		b := s.bucket(s.anyMember())
		return func() error {
			if _, err := b.Append(s.Context(), logName, logLine); !errors.Is(err, kv.ErrConflict) && !errors.Is(err, kv.ErrNotFound) {
				return err
			}
			return nil
		}
	}}
}

func (s *scene) createLog() { value(s.bucket(s.leader).Create(s.Context(), logName))(s) }

func (s *scene) readLog() []byte {
	return value(io.ReadAll(value(s.bucket(s.leader).Open(s.Context(), logName))(s)))(s)
}

func (s *scene) checkBlobKeys(want int64) {
	if n := value(s.leader.Count(s.Context(), kv.Prefix(s.bucket(nil).Prefix)))(s); n != want {
		s.Errorf("the bucket has %d keys, want %d", n, want)
	}
}

// upload has three chunks.
var upload = bytes.Repeat([]byte("0123456789"), 60_000)

var replaceLog = operation{name: "Put Open", prepare: (*scene).createLog,
	run: func(ctx context.Context, s *scene) error {
		return errOf(s.bucket(s.store).Put(ctx, logName, bytes.NewReader(upload)))
	},
	check: func(s *scene) {
		if got := s.readLog(); !bytes.Equal(got, upload) {
			s.Errorf("the blob has %d bytes that are not those of the upload", len(got))
		}
		s.checkBlobKeys(4)
	}}

// followLog competes with the appenders for the head.
var followLog = operation{name: "Create Append Finish Follow", run: func(ctx context.Context, s *scene) error {
	b := s.bucket(s.store)
	if _, err := b.Create(ctx, logName); err != nil {
		return err
	}
	r, err := b.Open(ctx, logName)
	if err != nil {
		return err
	}
	var pieces [][]byte
	followed := make(chan error)
	go func() {
		var err error
		pieces, err = collect(r.Follow())
		followed <- err
	}()
	for range 5 {
		err = errors.Join(err, errOf(b.Append(ctx, logName, logLine)))
	}
	info, failed := b.Finish(ctx, logName)
	if err := errors.Join(err, failed, <-followed); err != nil {
		return err
	}
	lines := int(info.Size) / len(logLine)
	if got := bytes.Join(pieces, nil); !bytes.Equal(got, bytes.Repeat(logLine, lines)) {
		return fmt.Errorf("Follow has yielded %d bytes of %d", len(got), info.Size)
	}
	return atLeast(lines, 5)
}}

const abandonedUploads = 5

var sweepBlobs = operation{name: "Sweep", history: true,
	prepare: func(s *scene) {
		s.createLog()
		keys := kv.Sub(s.leader, s.bucket(nil).Prefix)
		for i := range abandonedUploads {
			value(keys.Set(s.Context(), fmt.Sprint("u/ID", i), []byte("n/"+logName)))(s)
			value(keys.Set(s.Context(), fmt.Sprintf("c/ID%d/%016x", i, len(logLine)), logLine))(s)
		}
	},
	run: func(ctx context.Context, s *scene) error { return s.bucket(s.store).Sweep(ctx) },
	check: func(s *scene) {
		lines := len(s.readLog()) / len(logLine)
		s.checkBlobKeys(int64(1 + lines/2))
	}}

var deleteLog = operation{name: "Delete", prepare: (*scene).createLog,
	run:   func(ctx context.Context, s *scene) error { return s.bucket(s.store).Delete(ctx, logName) },
	check: func(s *scene) { s.checkBlobKeys(0) }}
