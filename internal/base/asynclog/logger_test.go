package asynclog

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// output calls before for each line, and keeps the line from its message on.
type output struct {
	before func()
	lines  []string
}

func (o *output) Write(b []byte) (int, error) {
	o.before()
	_, text, _ := strings.Cut(strings.TrimSpace(string(b)), "msg=")
	o.lines = append(o.lines, text)
	return len(b), nil
}

func TestWorkingLogLosesNothing(t *testing.T) {
	for _, c := range []struct{ line, calls time.Duration }{{0, 0}, {time.Millisecond, 10 * time.Millisecond}, {300 * time.Millisecond, callTime}} {
		synctest.Test(t, func(t *testing.T) {
			out := &output{before: func() { time.Sleep(c.line) }}
			log, began := Logger(slog.New(slog.NewTextHandler(out, nil))), time.Now()
			var want []string
			for i := range 10 {
				Logger(log.With("i", i)).Info("line")
				want = append(want, fmt.Sprint("line i=", i))
			}
			if took := time.Since(began); took != c.calls {
				t.Errorf("%v for a line: the calls took %v, want %v", c.line, took, c.calls)
			}
			if c.line > callTime {
				Flush(log)
			}
			if !slices.Equal(out.lines, want) {
				t.Errorf("%v for a line: %q", c.line, out.lines)
			}
		})
	}
}

func TestBlockedLogKeepsTheNewestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free := make(chan struct{})
		out := &output{before: func() { <-free }}
		log, began := Logger(slog.New(slog.NewTextHandler(out, nil))), time.Now()
		for i := range 1 + 5 + maxLines {
			log.Info(fmt.Sprint(i))
		}
		Flush(log)
		Flush(log)
		if took := time.Since(began); took != stuckTime {
			t.Errorf("waited %v for a blocked log", took)
		}
		close(free)
		synctest.Wait()
		want := []string{"0", fmt.Sprintf("%q lines=5", droppedText), "6"}
		if len(out.lines) != 2+maxLines || !slices.Equal(out.lines[:3], want) {
			t.Errorf("%d lines, beginning with %q", len(out.lines), out.lines[:3])
		}
	})
}
