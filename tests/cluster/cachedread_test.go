package cluster_test

import (
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

// The disk takes no virtual time, so any time that passes is a sleep.
func TestFirstReadOfASingleStoreDoesNotSleep(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		for range 5 {
			db, err := replkv.Open(replkv.Config{Dir: dir})
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if _, err := db.Revision(t.Context()); err != nil || time.Since(began) > 0 {
				t.Errorf("the first read took %v: %v", time.Since(began), err)
			}
			if err := db.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The values of a cached scan lie side by side in one allocation, which a Mirror must not keep
// alive for a single one.
func TestMirrorKeepsNoNeighbours(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const value = `"a value of 21 bytes"` // Go rounds that size up, so separate copies cannot adjoin
		db := NewCluster(t, 1).DB(0)
		for i := range 2 {
			if _, err := db.Set(t.Context(), fmt.Sprint("t/", i), []byte(value)); err != nil {
				t.Fatal(err)
			}
		}
		adjoin := func(a, b []byte) bool {
			return reflect.ValueOf(a).Pointer()+uintptr(len(a)) == reflect.ValueOf(b).Pointer()
		}
		var scanned [][]byte
		for range 3 {
			scanned = nil
			for item, err := range db.Scan(t.Context(), kv.Prefix("t/")) {
				if err != nil {
					t.Fatal(err)
				}
				scanned = append(scanned, item.Value)
			}
		}
		if !adjoin(scanned[0], scanned[1]) {
			t.Fatal("the third scan has not come from memory")
		}
		m, err := kv.Table[string]{Store: db, Prefix: "t/"}.Mirror(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		first, _ := m.Get("0")
		second, _ := m.Get("1")
		if string(first.Item.Value) != value || adjoin(first.Item.Value, second.Item.Value) {
			t.Errorf("the Mirror has %q at %p, and the next value at %p", first.Item.Value, first.Item.Value, second.Item.Value)
		}
	})
}
