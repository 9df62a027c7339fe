package store

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/input"
)

// This file counts the bytes of the transfers that bring a member a whole state, for its
// verdict and its log.

// transferLogInterval is the least time between two lines about a transfer. A shorter transfer logs
// nothing.
const transferLogInterval = 5 * time.Second

// TransferSource says where the bytes of a transfer come from.
type TransferSource string

// These are the sources.
const (
	FromMember  TransferSource = "another member"
	FromArchive TransferSource = "the archive"
)

// TransferReport describes a running transfer. The zero value means that there is none.
type TransferReport struct {
	From                  TransferSource
	DoneBytes, TotalBytes int64
}

// String returns a text such as "1.2 GiB of 3.9 GiB from the archive".
func (r TransferReport) String() string {
	return fmt.Sprintf("%s of %s from %s", input.FormatBytes(r.DoneBytes), input.FormatBytes(r.TotalBytes), r.From)
}

// TransferMeter lists the running transfers of a member. It is safe for concurrent use.
type TransferMeter struct {
	log *slog.Logger

	mu      sync.Mutex  // protects running and the fields of its transfers
	running []*Transfer // the oldest first; a repair and a snapshot may overlap
}

// NewTransferMeter returns a Meter that logs long transfers to log.
func NewTransferMeter(log *slog.Logger) *TransferMeter { return &TransferMeter{log: log} }

// Report describes the oldest running transfer.
func (m *TransferMeter) Report() TransferReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.running) == 0 {
		return TransferReport{}
	}
	return m.running[0].report
}

// Begin lists a transfer until the caller calls End. start.DoneBytes is what an earlier attempt
// has left. A nil Meter returns a nil Transfer, which counts nothing.
func (m *TransferMeter) Begin(start TransferReport) *Transfer {
	if m == nil {
		return nil
	}
	t := &Transfer{meter: m, report: start, logDue: time.Now().Add(transferLogInterval)}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = append(m.running, t)
	return t
}

// Transfer is one attempt to receive a state.
type Transfer struct {
	meter  *TransferMeter
	report TransferReport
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
	return &meteredReader{inner: r, transfer: t}
}

// add counts n more bytes. It returns true if the caller should log the report.
func (t *Transfer) add(n int) (_ TransferReport, due bool) {
	t.meter.mu.Lock()
	defer t.meter.mu.Unlock()
	// An object in an archive may be longer than its listing said.
	t.report.DoneBytes = min(t.report.DoneBytes+int64(n), t.report.TotalBytes)
	now := time.Now()
	if n == 0 || now.Before(t.logDue) {
		return t.report, false
	}
	t.logDue = now.Add(transferLogInterval)
	return t.report, true
}

type meteredReader struct {
	inner    io.Reader
	transfer *Transfer
}

func (r *meteredReader) Read(p []byte) (int, error) {
	n, err := r.inner.Read(p)
	if report, due := r.transfer.add(n); due {
		attrs := []any{"progress", report.String()}
		if report.From == FromMember {
			attrs = append(attrs, "limit", "the sender's Config.SnapshotRateBytes (--snapshot-rate)")
		}
		r.transfer.meter.log.Info("receiving the state", attrs...)
	}
	return n, err
}
