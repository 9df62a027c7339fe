//go:build !unix

package life

import (
	"testing"
	"time"
)

// CPU time and open files are measured only on Unix.

func cpuTime(*testing.T) time.Duration { return 0 }

func openFiles(*testing.T) int64 { return 0 }
