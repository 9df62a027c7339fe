package engine

import (
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

func TestCheckValueRefs(t *testing.T) {
	if err := checkValueRefs(reflect.TypeFor[pebble.TableInfo]()); err != nil {
		t.Error(err)
	}
	for _, changed := range []any{struct{ Size int }{}, struct{ blobReferences int }{0}, struct{ blobReferences []struct{ FileID uint64 } }{nil}} {
		if checkValueRefs(reflect.TypeOf(changed)) == nil {
			t.Errorf("%T is accepted", changed)
		}
	}
}
