package main

import (
	"fmt"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/input"
)

// progress counts the bytes written to it and displays the count on a terminal.
type progress struct {
	a           *app
	what        string
	n, total    int64 // total is 0 if unknown
	began, last time.Time
	mu          sync.Mutex // for concurrent Writes
}

func (a *app) progress(what string, total int64) *progress {
	now := time.Now()
	return &progress{a: a, what: what, total: total, began: now, last: now}
}

func (p *progress) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.n += int64(len(b))
	p.show(func() string { return p.text(time.Since(p.began)) })
	return len(b), nil
}

// show displays a text, unless one has just been displayed.
func (p *progress) show(text func() string) {
	if now := time.Now(); now.Sub(p.last) > 200*time.Millisecond && terminal(p.a.err) {
		p.last = now
		fmt.Fprintf(p.a.err, "\r\x1b[K%s: %s", p.what, text())
	}
}

func (p *progress) text(passed time.Duration) string {
	rate := float64(p.n) / max(passed.Seconds(), 0.001)
	out := fmt.Sprintf("%s, %s/s", input.FormatBytes(p.n), input.FormatBytes(int64(rate)))
	if p.total > p.n {
		left := time.Duration(float64(p.total-p.n) / rate * float64(time.Second))
		out = fmt.Sprintf("%d%%, %s, about %s left", 100*p.n/p.total, out, input.FormatShort(left))
	}
	return out
}

// done clears the progress line.
func (p *progress) done() {
	if p.last != p.began {
		fmt.Fprint(p.a.err, "\r\x1b[K")
	}
}
