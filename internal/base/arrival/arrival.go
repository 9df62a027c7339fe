// Package arrival counts the bytes of the transfers that bring a member a whole state, for its
// verdict and its log.
package arrival

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/input"
)

// logEvery is the least time between two lines about a transfer. A shorter transfer logs nothing.
const logEvery = 5 * time.Second

// Source says where the bytes of a transfer come from.
type Source string

// These are the sources.
const (
	Member  Source = "another member"
	Archive Source = "the archive"
)

// Report describes a running transfer. The zero value means that there is none.
type Report struct {
	From                  Source
	DoneBytes, TotalBytes int64
}

// String returns a text such as "1.2 GiB of 3.9 GiB from the archive".
func (r Report) String() string {
	return fmt.Sprintf("%s of %s from %s", input.FormatBytes(r.DoneBytes), input.FormatBytes(r.TotalBytes), r.From)
}

// Meter lists the running transfers of a member. It is safe for concurrent use.
type Meter struct {
	log *slog.Logger

	mu      sync.Mutex  // protects running and the fields of its transfers
	running []*Transfer // the oldest first; a repair and a snapshot may overlap
}

// NewMeter returns a Meter that logs long transfers to log.
func NewMeter(log *slog.Logger) *Meter { return &Meter{log: log} }

// Report describes the oldest running transfer.
func (m *Meter) Report() Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.running) == 0 {
		return Report{}
	}
	return m.running[0].report
}

// Begin lists a transfer until the caller calls End. start.DoneBytes is what an earlier attempt
// has left. A nil Meter returns a nil Transfer, which counts nothing.
func (m *Meter) Begin(start Report) *Transfer {
	if m == nil {
		return nil
	}
	t := &Transfer{meter: m, report: start, logDue: time.Now().Add(logEvery)}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = append(m.running, t)
	return t
}

// Transfer is one attempt to receive a state.
type Transfer struct {
	meter  *Meter
	report Report
	logDue time.Time
}

// End removes the transfer from its Meter, whether it has succeeded or failed.
func (t *Transfer) End() {
	if t == nil {
		return
	}
	m := t.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = slices.DeleteFunc(m.running, func(other *Transfer) bool { return other == t })
}

// Reader returns a reader that counts the bytes of r as done.
func (t *Transfer) Reader(r io.Reader) io.Reader {
	if t == nil {
		return r
	}
	return &reader{inner: r, transfer: t}
}

// add counts n more bytes. It returns true if the caller should log the report.
func (t *Transfer) add(n int) (_ Report, due bool) {
	t.meter.mu.Lock()
	defer t.meter.mu.Unlock()
	// An object in an archive may be longer than its listing said.
	t.report.DoneBytes = min(t.report.DoneBytes+int64(n), t.report.TotalBytes)
	now := time.Now()
	if n == 0 || now.Before(t.logDue) {
		return t.report, false
	}
	t.logDue = now.Add(logEvery)
	return t.report, true
}

type reader struct {
	inner    io.Reader
	transfer *Transfer
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.inner.Read(p)
	if report, due := r.transfer.add(n); due {
		attrs := []any{"progress", report.String()}
		if report.From == Member {
			attrs = append(attrs, "limit", "the sender's Config.SnapshotRateBytes (--snapshot-rate)")
		}
		r.transfer.meter.log.Info("receiving the state", attrs...)
	}
	return n, err
}
