package single

import (
	"iter"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// mapStore keeps its keys in memory. If short is set, its scans miss the last key.
type mapStore struct {
	items map[string][]byte
	short bool
}

func (m mapStore) Set(key string, value []byte) error { m.items[key] = value; return nil }
func (m mapStore) Load(items iter.Seq2[string, []byte]) error {
	maps.Insert(m.items, items)
	return nil
}
func (m mapStore) Get(key string) ([]byte, error) { return m.items[key], nil }
func (m mapStore) Close() error                   { return nil }

func (m mapStore) View(keys []string, visit Visit) error {
	for _, key := range keys {
		visit(key, m.items[key])
	}
	return nil
}

func (m mapStore) Scan(from string, n int, visit Visit) error {
	if m.short {
		n--
	}
	for i := 0; i < len(m.items) && n > 0; i++ {
		if key := keyOf(i); key >= from {
			visit(key, m.items[key])
			n--
		}
	}
	return nil
}

func TestPhasesCheckResults(t *testing.T) {
	store := mapStore{items: map[string][]byte{}}
	run := func(p phase) ([]result, error) {
		return order{p, filepath.Join(t.TempDir(), "full"), 1000, time.Millisecond}.run(func(string) (Store, error) { return store, nil })
	}
	for _, p := range []phase{empty, loading, reading, sharing, writing} {
		if results, err := run(p); err != nil || len(results) == 0 {
			t.Fatalf("phase %s = %v, %v, want at least one result and no error", p, results, err)
		}
	}
	store.short = true
	if _, err := run(reading); err == nil {
		t.Error("a short scan was not noticed")
	}
	if _, err := run(sharing); err == nil {
		t.Error("a short scan was not noticed with several callers")
	}
	store.short, store.items[keyOf(7)] = false, recordOf(8)
	if _, err := run(reading); err == nil {
		t.Error("a wrong value was not noticed")
	}
	if _, err := run(sharing); err == nil {
		t.Error("a wrong value was not noticed with several callers")
	}
}

// TestCallersDivideColdCalls checks that all callers run at the same time, and that each call is
// made exactly once. A repeated call would not be cold.
func TestCallersDivideColdCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var made [100]atomic.Int32
		var arrived sync.WaitGroup
		arrived.Add(Callers)
		tr := &trial{order: order{RowTime: time.Second}}
		tr.repeatTogether("row", len(made), func(_ *trial, i int) {
			if i < Callers {
				arrived.Done()
				arrived.Wait()
			}
			made[i].Add(1)
		})
		for i := range made {
			if n := made[i].Load(); n != 1 {
				t.Errorf("call %d was made %d times, want once", i, n)
			}
		}
	})
}
