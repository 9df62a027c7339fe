package records

import (
	"bufio"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/replkv/replkv/internal/testkit/sweep"
)

const indentedRecord = "{\n \"key\": \"YQ==\",\n \"value\": \"YWJj\"\n}"

// smallReads is like a pipe. It adds up the buffers that it gets, because the command allocates
// that much to read stdin.
type smallReads struct {
	rest    io.Reader
	offered int
}

func (r *smallReads) Read(p []byte) (int, error) {
	r.offered += len(p)
	return r.rest.Read(p[:min(len(p), 4<<10)])
}

func TestCostOfReading(t *testing.T) {
	sweep.Alone(t, "counts the allocations of the whole process")
	const size = 1 << 20
	large := strings.Replace(indentedRecord, "YWJj", strings.Repeat("A", size), 1)
	open := strings.Repeat("[", size)
	for name, c := range map[string]struct {
		format   Format
		text     string
		valid    bool
		maxBytes uint64
	}{
		"a large object":  {FormatOwn, large, true, 32 * size},
		"a large element": {FormatOwn, "[" + large + "]", true, 32 * size},
		"a large entry":   {FormatEtcd, `{"kvs":[` + large + "]}", true, 32 * size},
		"open arrays":     {FormatConsul, open, false, size},
		"deep arrays":     {FormatConsul, open + indentedRecord + strings.Repeat("]", size), false, size},
	} {
		var before, after runtime.MemStats
		in := &smallReads{rest: strings.NewReader(c.text)}
		valid := false
		runtime.ReadMemStats(&before)
		for _, err := range Read(in, c.format, io.Discard) {
			valid = err == nil
		}
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > c.maxBytes || valid != c.valid {
			t.Errorf("%s: valid = %v after allocating %d bytes; want %v and at most %d", name, valid, n, c.valid, c.maxBytes)
		}
	}
}

func TestCompleteRecordIsNotDelayed(t *testing.T) {
	for head, format := range map[string]Format{"": FormatOwn, "[": FormatOwn, "[[": FormatConsul, `{"kvs":[`: FormatEtcd} {
		in := strings.NewReader(head + indentedRecord + "\n")
		for _, err := range Read(iotest.OneByteReader(in), format, io.Discard) {
			if err != nil || in.Len() != 1 {
				t.Errorf("after %q: the record came with %d bytes unread and the error %v; want 1 and none", head, in.Len(), err)
			}
			break
		}
	}
}

func TestArraysAroundEntries(t *testing.T) {
	for text, want := range map[string]bool{
		"[[],[x],x] [x]x": true, "[x x]": false, "[x,]": false, "[,x]": false, "x,x": false, "[x]]": false, "[[x][x]]": false,
	} {
		valid := true
		for _, err := range Read(strings.NewReader(strings.ReplaceAll(text, "x", indentedRecord)), FormatConsul, io.Discard) {
			valid = err == nil
		}
		if valid != want {
			t.Errorf("%s: valid = %v, want %v", text, valid, want)
		}
	}
}

func TestWhiteSpaceTakesOneRead(t *testing.T) {
	s := source{in: bufio.NewReader(iotest.OneByteReader(strings.NewReader(" \r\n\t12")))}
	if n, err := s.Read(make([]byte, 10)); n != 5 || err != nil {
		t.Errorf("Read = %d, %v; want 5 bytes", n, err)
	}
}

func TestReadsDoNotGrowWithTheRecord(t *testing.T) {
	text := strings.Replace(indentedRecord, "YWJj", strings.Repeat("A", 512<<10), 1)
	for _, format := range []Format{FormatOwn, FormatConsul, FormatEtcd} {
		in := &smallReads{rest: strings.NewReader(text)}
		for _, err := range Read(in, format, io.Discard) {
			if most := 20 * len(text); err != nil || in.offered > most {
				t.Errorf("%s: the reads asked for %d bytes, with the error %v; want at most %d", format, in.offered, err, most)
			}
		}
	}
}
