package store

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
)

// recordedEntry is an entry with what a release computed for it.
type recordedEntry struct {
	Entry
	Results []byte // the encoded results of its batches
	State   []byte // the state row afterwards, which ends with the hash of effects
}

func applyAndRecord(t *testing.T, s *Store, e Entry) recordedEntry {
	t.Helper()
	res, err := s.Apply([]Entry{e})
	if err != nil {
		t.Fatal(err)
	}
	st := s.State()
	r := recordedEntry{Entry: e, State: st.append(nil)}
	for _, b := range res[0].Batches {
		r.Results = command.AppendResult(r.Results, b)
	}
	return r
}

// TestRecordedLog replays a log that release 6bd86ab has applied. It has random operations of all
// kinds, retries, changes of members, sessions that expire, and what format 2 treats differently:
// long leases and removals. Never record it again: in format 1, every release must compute the
// same.
func TestRecordedLog(t *testing.T) {
	file, err := os.ReadFile("testdata/format1-log.json.gz")
	if err != nil {
		t.Fatal(err)
	}
	text, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	var log []recordedEntry
	if err := json.NewDecoder(text).Decode(&log); err != nil || len(log) == 0 {
		t.Fatalf("decoding the recorded log gave %d entries and error %v, want some entries and no error",
			len(log), err)
	}
	s := openMem(t, vfs.NewMem())
	for _, want := range log {
		if got := applyAndRecord(t, s, want.Entry); !bytes.Equal(got.Results, want.Results) || !bytes.Equal(got.State, want.State) {
			t.Fatalf("entry %d: results %x and state %x, want %x and %x", want.Index, got.Results, got.State, want.Results, want.State)
		}
	}
}
