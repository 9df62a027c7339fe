//go:build linux

package chaos

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
)

// trouble collects violations.
type trouble struct {
	mu    sync.Mutex // protects found
	found []string

	damaged bool           // a member was damaged since the logs were last read
	marked  map[string]int // how often members have logged each of the messages in marks
}

// marks contains log messages that must appear in a long run.
var marks = []string{"snapshot installed", "snapshot taken", "clearing log suffix", "repaired this member"}

// violation records a violation, unless it has already been recorded.
func (l *lab) violation(format string, args ...any) {
	l.trouble.mu.Lock()
	defer l.trouble.mu.Unlock()
	if text := fmt.Sprintf(format, args...); !slices.Contains(l.found, text) {
		l.found = append(l.found, text)
	}
}

// hopeless reports whether there has been a violation, in which case there is no point in waiting
// for anything else.
func (l *lab) hopeless() bool {
	l.trouble.mu.Lock()
	defer l.trouble.mu.Unlock()
	return len(l.found) > 0
}

// violations returns the violations since the last call.
func (l *lab) violations() []string {
	l.trouble.mu.Lock()
	defer l.trouble.mu.Unlock()
	found := l.found
	l.found = nil
	return found
}

// alarms contains words that must never appear in a member's log. Damage explains "corrupt".
var alarms = [][]byte{[]byte("panic"), []byte("DATA RACE"), []byte("fatal error"), []byte("corrupt"), []byte("goroutine ")}

// readLogs checks what the members have logged since the last call.
func (l *lab) readLogs() {
	for _, n := range l.nodes {
		text, err := n.newLog()
		if err != nil {
			l.violation("%v's log: %v", n, err)
		}
		for _, m := range marks {
			l.marked[m] += bytes.Count(text, []byte(m))
		}
		for line := range bytes.Lines(text) {
			for _, alarm := range alarms {
				if bytes.Contains(line, alarm) && !(l.damaged && string(alarm) == "corrupt") {
					l.violation("%v logs: %s", n, bytes.TrimSpace(line))
					break
				}
			}
		}
	}
	l.damaged = false
}

func (n *node) newLog() ([]byte, error) {
	f, err := os.Open(n.log)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := f.Seek(n.scanned, io.SeekStart); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(f)
	text = text[:bytes.LastIndexByte(text, '\n')+1] // the last line may be incomplete
	n.scanned += int64(len(text))
	return text, err
}
