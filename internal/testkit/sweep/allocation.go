package sweep

import "runtime"

// LimitAllocation calls decode, and fails the test if that allocates far more than the size of its
// input. Go counts only the allocations of the whole process, so the limit applies only while
// fuzzing, and with REPLKV_ALONE. CI's step long runs the fuzz targets of each package that calls
// it.
func LimitAllocation(t Test, inputBytes int, decode func()) {
	t.Helper()
	if !alone() && !hasFlag("-test.fuzz") {
		decode()
		return
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	decode()
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > uint64(64*inputBytes+64<<10) {
		t.Fatalf("%d bytes allocated for an input of %d", got, inputBytes)
	}
}
