package format0

import (
	"log/slog"
	"time"
)

// Progress logs how far a step of a conversion has come.
type Progress struct {
	log  *slog.Logger
	done uint64
	last time.Time
}

// progressEvery is the time between two reports.
const progressEvery = 5 * time.Second

// Begin logs the beginning of a step. total is the number of rows or entries, or 0 if it is
// unknown.
func Begin(log *slog.Logger, step string, total uint64) *Progress {
	p := &Progress{log: log.With("step", step), last: time.Now()}
	if total > 0 {
		p.log = p.log.With("total", total)
	}
	p.report()
	return p
}

// Add counts one row or entry.
func (p *Progress) Add() {
	p.done++
	if p.done%64 == 0 && time.Since(p.last) >= progressEvery {
		p.report()
	}
}

func (p *Progress) report() {
	p.last = time.Now()
	p.log.Info("converting from format 0", "done", p.done)
}
