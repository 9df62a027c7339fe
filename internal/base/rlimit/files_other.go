//go:build !unix

package rlimit

import "math"

// OpenFiles returns the maximum number of open files. There is no known limit on this platform.
func OpenFiles() int { return math.MaxInt32 }
