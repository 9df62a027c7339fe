package store

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func receive(t *testing.T, transfer *Transfer, n int) {
	t.Helper()
	if _, err := io.Copy(io.Discard, transfer.Reader(bytes.NewReader(make([]byte, n)))); err != nil {
		t.Fatal(err)
	}
}

func TestOverlappingTransfers(t *testing.T) {
	m := NewTransferMeter(slog.New(slog.DiscardHandler))
	check := func(when string, want TransferReport) {
		t.Helper()
		if got := m.Report(); got != want {
			t.Errorf("report %s = %#v, want %#v", when, got, want)
		}
	}
	first := m.Begin(TransferReport{FromMember, 30, 100})
	second := m.Begin(TransferReport{FromArchive, 0, 50})
	receive(t, first, 10)
	receive(t, second, 60)
	check("of two transfers", TransferReport{FromMember, 40, 100})
	first.End()
	check("after the end of the first", TransferReport{FromArchive, 50, 50})
	second.End()
	check("after the end of both", TransferReport{})
}

func TestOnlyLongTransfersLog(t *testing.T) {
	for seconds, want := range map[int]int{4: 0, 5: 1, 21: 4} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			transfer := NewTransferMeter(slog.New(slog.NewTextHandler(&log, nil))).Begin(TransferReport{FromMember, 0, 1000})
			for range 10 * seconds {
				time.Sleep(100 * time.Millisecond)
				receive(t, transfer, 1)
			}
			transfer.End()
			if got := strings.Count(log.String(), "\n"); got != want {
				t.Errorf("a transfer of %d s logged %d lines, want %d:\n%s", seconds, got, want, &log)
			}
		})
	}
}
