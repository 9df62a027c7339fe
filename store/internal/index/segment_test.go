package index

import (
	"reflect"
	"testing"
)

// TestSegmentRow checks that a segment is decoded as it was encoded. The golden files of package
// store have its bytes.
func TestSegmentRow(t *testing.T) {
	s := segment{first: 300, changes: 5, gone: 2, bytes: 1000, settled: true, unknown: true}
	if back, err := decodeSegment(300, s.append(nil)); err != nil || !reflect.DeepEqual(back, s) {
		t.Errorf("%+v came back as %+v, %v", s, back, err)
	}
}

func TestMovedSegmentRow(t *testing.T) {
	s := segment{first: 300, changes: 5, gone: 2, bytes: 1000, settled: true, moved: true, unknown: true}
	b := s.append(nil)
	if back, err := decodeSegment(300, b); err != nil || string(b) != "\x01\x03\x05\x02\xe8\x07" || !reflect.DeepEqual(back, s) {
		t.Errorf("%x came back as %+v, %v", b, back, err)
	}
}
