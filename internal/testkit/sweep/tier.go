package sweep

import "os"

// A Test is the part of testing.T and testing.F that a tier needs.
type Test interface {
	Helper()
	Skipf(format string, args ...any)
}

// Alone skips a test unless REPLKV_ALONE is set. It is for tests that put a limit on the wall clock, or that are long
// and cannot be sampled. CI runs them one at a time, and finds them by this call in the body of the Test function.
func Alone(t Test, why string) {
	t.Helper()
	if os.Getenv("REPLKV_ALONE") == "" {
		t.Skipf("%s; set REPLKV_ALONE=1", why)
	}
}

// Heavy skips a test under the race detector unless REPLKV_HEAVY is set, as it is in the weekly run. It is for tests that
// take more than about a second there.
func Heavy(t Test) {
	t.Helper()
	if Race && os.Getenv("REPLKV_HEAVY") == "" {
		t.Skipf("slow under the race detector; set REPLKV_HEAVY=1")
	}
}
