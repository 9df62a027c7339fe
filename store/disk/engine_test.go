package disk

import (
	"runtime"
	"slices"
	"sync"
	"testing"
)

// TestFailedEngineChangesNoNames checks that a failed engine neither creates nor removes files.
func TestFailedEngineChangesNoNames(t *testing.T) {
	mem := NewMem()
	if err := Mark(mem, "/1.sst"); err != nil {
		t.Fatal(err)
	}
	failed := make(chan struct{})
	e, _, _, _ := ForEngine(mem, "/", failed, func(error) { runtime.Goexit() })
	close(failed)
	var calls sync.WaitGroup
	calls.Go(func() { e.Create("/2.sst", flushCategory) })
	calls.Go(func() { e.Remove("/1.sst") })
	calls.Wait()
	if names, err := mem.List("/"); err != nil || !slices.Equal(names, []string{"1.sst"}) {
		t.Errorf("the directory contains %q, %v", names, err)
	}
}
