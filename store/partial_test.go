package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
)

// addFiles gives a store n more files of values.
func (l *loader) addFiles(n int) {
	for range n {
		value := make([]byte, 50_000)
		rand.NewChaCha8([32]byte{byte(l.index)}).Read(value)
		l.one(&command.Op{Kind: command.Set, Key: fmt.Append(nil, "file", l.index), Value: value})
		if _, err := l.s.Flush(); err != nil {
			l.tb.Fatal(err)
		}
	}
}

// streamFor returns the stream that a member would send to another one.
func streamFor(t *testing.T, from, to *Store) []byte {
	t.Helper()
	c, err := from.Checkpoint()
	if err != nil {
		t.Fatal(err)
	}
	c.Resume(to.Received())
	r := c.Reader([16]byte{})
	b, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close(), c.Close()); err != nil || int64(len(b)) != c.Info([16]byte{}).Bytes {
		t.Fatalf("the stream has %d of %d bytes: %v", len(b), c.Info([16]byte{}).Bytes, err)
	}
	return b
}

// breakOff gives a store the first two thirds of a stream.
func breakOff(t *testing.T, to *Store, stream []byte) {
	t.Helper()
	cut := errors.New("cut")
	if _, err := to.Receive(io.MultiReader(bytes.NewReader(stream[:len(stream)*2/3]), iotest.ErrReader(cut))); !errors.Is(err, cut) {
		t.Fatal(err)
	}
}

// install installs a stream, and checks the result against its source.
func install(t *testing.T, from, to *Store, stream []byte) {
	t.Helper()
	in, err := to.Receive(bytes.NewReader(stream))
	if err == nil {
		err = to.Install(in)
	}
	want, _, err2 := from.HashAt(from.State().Revision)
	got, _, err3 := to.HashAt(from.State().Revision)
	if err = errors.Join(err, err2, err3); err != nil || got != want || hasPartial(t, to) {
		t.Fatalf("equal: %v, files left: %v, error: %v", got == want, hasPartial(t, to), err)
	}
}

func hasPartial(t *testing.T, s *Store) bool {
	names, err := s.opts.FS.List(s.dir)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(strings.Join(names, " "), tempPrefix)
}

func TestTransferContinues(t *testing.T) {
	run := func(name string, test func(t *testing.T, from, to *loader, whole int)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				from, to := memLoader(t, Options{}), memLoader(t, Options{})
				from.addFiles(12)
				stream := streamFor(t, from.s, to.s)
				breakOff(t, to.s, stream)
				test(t, from, to, len(stream))
			})
		})
	}
	run("after more writes and a restart of the receiver", func(t *testing.T, from, to *loader, whole int) {
		from.addFiles(1)
		to.restart()
		rest := streamFor(t, from.s, to.s)
		if len(rest) > whole*6/10 {
			t.Errorf("the second attempt has %d bytes, and the first had %d", len(rest), whole)
		}
		if _, err := ReadStream(bytes.NewReader(rest)); err == nil {
			t.Error("a stream that lacks files passes as a backup")
		}
		install(t, from.s, to.s, rest)
	})
	run("not from a sender that may have other files under these names", func(t *testing.T, from, to *loader, whole int) {
		from.restart()
		stream := streamFor(t, from.s, to.s)
		if len(stream) < whole*9/10 {
			t.Errorf("the second attempt has %d bytes, and the first had %d", len(stream), whole)
		}
		install(t, from.s, to.s, stream)
	})
	run("not after an hour", func(t *testing.T, from, to *loader, _ int) {
		outdated := streamFor(t, from.s, to.s)
		if time.Sleep(partialAge + 2*roundDelay); hasPartial(t, to.s) {
			t.Error("the files are still there")
		}
		if _, err := to.s.Receive(bytes.NewReader(outdated)); err == nil || !strings.Contains(err.Error(), "leaves out") {
			t.Errorf("a stream that relies on deleted files: %v", err)
		}
		install(t, from.s, to.s, streamFor(t, from.s, to.s))
	})
	run("not after damage", func(t *testing.T, from, to *loader, _ int) {
		stream := streamFor(t, from.s, to.s)
		stream[len(stream)/2]++
		if _, err := to.s.Receive(bytes.NewReader(stream)); !errors.Is(err, kv.ErrCorrupt) || hasPartial(t, to.s) {
			t.Errorf("files left: %v, error: %v", hasPartial(t, to.s), err)
		}
	})
}
