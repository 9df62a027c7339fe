package cluster_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/store/disk"
)

// hinderedLog calls hinder before it takes a line.
type hinderedLog struct {
	hinder func()
	last   string
}

func (l *hinderedLog) Write(b []byte) (int, error) {
	l.hinder()
	l.last = string(b)
	return len(b), nil
}

func TestStoreDoesNotWaitForItsLogger(t *testing.T) {
	for _, blocked := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			out := &hinderedLog{hinder: func() { time.Sleep(100 * time.Millisecond) }}
			if blocked {
				out.hinder = func() { <-t.Context().Done() }
			}
			began := time.Now()
			db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data", Logger: slog.New(slog.NewTextHandler(out, nil))}, hook.Edges{FS: disk.NewMem()}))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := db.Set(t.Context(), "k", nil); err != nil {
				t.Error(err)
			}
			if err := db.Close(); err != nil || time.Since(began) > 3*time.Second {
				t.Errorf("Close returned %v after %v", err, time.Since(began))
			}
			if !blocked && !strings.Contains(out.last, "store closed") {
				t.Errorf("the last line of a slow log is %q", out.last)
			}
		})
	}
}

func TestShutdownWaitsForItsLastLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, bucket := &hinderedLog{hinder: func() { time.Sleep(100 * time.Millisecond) }}, new(membucket.Bucket)
		cfg := replkv.Config{Dir: "data", Logger: slog.New(slog.NewTextHandler(out, nil))}
		cfg.Archive.Bucket = bucket
		db, err := replkv.Open(hook.WithEdges(cfg, hook.Edges{FS: disk.NewMem()}))
		if err != nil {
			t.Fatal(err)
		}
		if err := db.Ready(t.Context()); err != nil {
			t.Error(err)
		}
		bucket.SetFaults(func(string, string) membucket.Fault { return membucket.Fail })
		if _, err := db.Set(t.Context(), "k", nil); err != nil {
			t.Error(err)
		}
		if err := db.Shutdown(t.Context()); err == nil || !strings.Contains(out.last, "may lack writes") {
			t.Errorf("Shutdown returned %v, and the last line is %q", err, out.last)
		}
		time.Sleep(time.Second)
	})
}
