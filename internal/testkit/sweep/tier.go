package sweep

import (
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

// A Test is the part of testing.T and testing.F that a tier needs.
type Test interface {
	Helper()
	Skipf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Alone skips a test unless REPLKV_ALONE is set. It is for tests that limit real time or the memory
// of the whole process, or that are long and cannot be sampled. CI's step long runs them one at a
// time, and finds them by this call in the body of the Test function.
func Alone(t Test, why string) {
	t.Helper()
	if !alone() {
		t.Skipf("%s; set REPLKV_ALONE=1", why)
	}
}

func alone() bool { return os.Getenv("REPLKV_ALONE") != "" }

// hasFlag reports whether an argument of the test program begins with prefix.
func hasFlag(prefix string) bool {
	return slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, prefix) })
}

// Heavy keeps a test out of the quick tier. It runs with the build tag "full", in an exhaustive
// run, and when -run selects it. It is for tests that take more than about a second under the race
// detector. CI finds them by this call in the body of the Test function.
func Heavy(t Test) {
	t.Helper()
	if !full() && !Exhaustive() && !hasFlag("-test.run") {
		t.Skipf("not in the quick tier; use -tags full")
	}
}

// full reports whether the build has the tag "full". With a constant in a tagged file, each tier
// would compile all tests again.
func full() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "full")
	})
}

// Wine reports whether the test runs under .ci/wine.
func Wine() bool { return runtime.GOOS == "windows" && os.Getenv("WINEPREFIX") != "" }

// WineLacks skips a test under Wine, which lacks something that the test needs.
func WineLacks(t Test, what string) {
	t.Helper()
	if Wine() {
		t.Skipf("Wine lacks %s", what)
	}
}
