//go:build !unix

package netlimit

import "math"

// maxFiles returns the maximum number of open files. There is no known limit on this platform.
func maxFiles() int { return math.MaxInt32 }
