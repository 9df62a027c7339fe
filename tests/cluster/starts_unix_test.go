//go:build unix

package cluster_test

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestStartsStayCheap compares a start and an idle minute after many restores with the cheapest
// such start after a few. The cost varies with the number of restores since the last base.
func TestStartsStayCheap(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		type cost struct {
			requests int
			cpu      time.Duration
		}
		b, lives := &membucket.Bucket{}, int64(0)
		measure := func(restores int64) (least, most cost) {
			for ; lives < restores; lives++ {
				life(t, archive.Config{Bucket: b}, countLife(t, lives+1))
			}
			for range 3 {
				clone := b.Clone()
				var c cost
				began := processCPU()
				clone.SetFaults(func(string, string) membucket.Fault { c.requests++; return membucket.None })
				life(t, archive.Config{Bucket: clone}, func(*replkv.DB) { time.Sleep(time.Minute) })
				c.cpu = processCPU() - began
				t.Logf("after %d restores: %+v", lives, c)
				if least.requests == 0 || c.requests < least.requests {
					least = c
				}
				most.requests = max(most.requests, c.requests)
				lives++
				life(t, archive.Config{Bucket: b}, countLife(t, lives))
			}
			return least, most
		}
		few, _ := measure(5)
		if _, many := measure(sweep.Size[int64](20, 500)); many.requests > 2*few.requests {
			t.Errorf("a start takes %d requests, and has taken %d", many.requests, few.requests)
		}
	})
}

func processCPU() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
