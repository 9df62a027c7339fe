package index

import (
	"reflect"
	"testing"
)

// TestSegmentRow checks that a segment is decoded as it was encoded. The golden files of package store have its bytes.
func TestSegmentRow(t *testing.T) {
	s := segment{first: 300, changes: 5, gone: 2, bytes: 1000, settled: true, unknown: true}
	if back, err := decodeSegment(300, s.append(nil)); err != nil || !reflect.DeepEqual(back, s) {
		t.Errorf("%+v came back as %+v, %v", s, back, err)
	}
}
