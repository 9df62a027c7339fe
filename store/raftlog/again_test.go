package raftlog_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/testkit/interrupt"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/store/raftlog/logtest"
)

// TestRunsAgain fails each disk operation of a truncation, and of the appends that reuse its files.
func TestRunsAgain(t *testing.T) {
	const last, added = 60, 15
	for name, c := range map[string]struct{ low, high, next uint64 }{
		"the beginning": {1, 50, last + 1},
		"the end":       {20, last, 20},
		"everything":    {1, last, 100},
	} {
		t.Run(name, func(t *testing.T) {
			interrupt.Sweep(t, 1, func(t *testing.T, steps *interrupt.Steps) interrupt.Job {
				fs := faultfs.New(disk.NewMem())
				o := raftlog.Options{FS: fs, SegmentBytes: 1000}
				l, model := open(t, "log", o), map[string]string{"term": "2"}
				for _, e := range logtest.Entries(1, last, 1) {
					if err := l.StoreLog(e); err != nil {
						t.Fatal(err)
					}
					if e.Index < c.low || e.Index > c.high {
						model[fmt.Sprint(e.Index)] = string(e.Data)
					}
				}
				if err := l.Set([]byte("term"), []byte("2")); err != nil {
					t.Fatal(err)
				}
				fresh := logtest.Entries(c.next, c.next+added-1, 2)
				for _, e := range fresh {
					model[fmt.Sprint(e.Index)] = string(e.Data)
				}
				fs.SetFault(func(op faultfs.Op) error {
					if !op.Is(faultfs.Mutating, "") {
						return nil
					}
					return steps.Take(fmt.Sprintf("%+v", op))
				})
				run := func() error {
					err := l.DeleteRange(c.low, c.high)
					if err == nil { // removes what an earlier run has appended
						err = l.DeleteRange(c.next, c.next+added)
					}
					for i := 0; i < added && err == nil; i += 5 {
						err = l.StoreLogs(fresh[i : i+5])
					}
					return err
				}
				restart := func() {
					if err := l.Close(); err != nil && l.Err() == nil {
						t.Fatal(err)
					}
					l = open(t, "log", o)
				}
				return interrupt.Job{
					Run: run,
					Between: func() {
						if l.Err() == nil {
							return
						}
						if run() == nil {
							t.Error("a log that has failed accepts writes")
						}
						restart()
					},
					Restart: restart,
					Model:   func() map[string]string { return model },
					Data: func() map[string]string {
						first, err1 := l.FirstIndex()
						last, err2 := l.LastIndex()
						term, err3 := l.Get([]byte("term"))
						data, err := map[string]string{"term": string(term)}, errors.Join(err1, err2, err3)
						for i := first; i <= last && err == nil; i++ {
							var e raft.Log
							err = l.GetLog(i, &e)
							data[fmt.Sprint(i)] = string(e.Data)
						}
						if err != nil {
							data["an error"] = err.Error()
						}
						return data
					},
				}
			})
		})
	}
}

// TestFilesOutlastTruncation opens a log in which any subset of the files of a deleted end is still
// there. A crash or a reader can keep each of them.
func TestFilesOutlastTruncation(t *testing.T) {
	const last, cutAt = 40, 12
	for subset, subsets := 0, 1; subset < subsets; subset++ {
		fs := faultfs.New(disk.NewMem())
		o := raftlog.Options{FS: fs, SegmentBytes: 700}
		l := open(t, "log", o)
		for _, e := range logtest.Entries(1, last, 1) {
			if err := l.StoreLog(e); err != nil {
				t.Fatal(err)
			}
		}
		files := 0
		fs.SetFault(func(op faultfs.Op) error {
			if !op.Is(faultfs.Rename|faultfs.Remove, "") {
				return nil
			}
			if files++; subset&(1<<(files-1)) != 0 {
				return faultfs.ErrSkip
			}
			return nil
		})
		if err := errors.Join(l.DeleteRange(cutAt, last), l.Close()); err != nil || files < 3 {
			t.Fatalf("the truncation has removed %d files: %v", files, err)
		}
		subsets = 1 << files
		fs.SetFault(nil)
		l = open(t, "log", o)
		first, err1 := l.FirstIndex()
		end, err2 := l.LastIndex()
		if err := errors.Join(err1, err2, l.Verify()); err != nil || first != 1 || end != cutAt-1 {
			t.Errorf("with the files %b, the log has entries %d to %d: %v", subset, first, end, err)
		}
	}
}
