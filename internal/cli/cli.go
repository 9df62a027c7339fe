// Package cli contains the flags and the code that the commands replkv and replkv-etcd share.
package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/member/sizing"
)

// Flags is a command's set of flags. The two commands use different libraries for it.
type Flags interface {
	StringVar(p *string, name, value, usage string)
	BoolVar(p *bool, name string, value bool, usage string)
	CountVar(p *int64, name, usage string) // see input.CountFlag
	DurationVar(p *time.Duration, name string, value time.Duration, usage string)
	ListVar(p *[]string, name, usage string)
}

// UsageError is a mistake in the flags that is detected only when the command runs.
type UsageError string

func (e UsageError) Error() string { return string(e) }

// BadUsage returns a UsageError.
func BadUsage(format string, args ...any) error { return UsageError(fmt.Sprintf(format, args...)) }

// DefineScrubInterval adds the flag for Config.ScrubInterval.
func DefineScrubInterval(f Flags, p *time.Duration) {
	f.DurationVar(p, "scrub-interval", 24*time.Hour, "how often to search the files for damage; negative: never")
}

// Open is like replkv.Open, but returns no store and no error if ctx is done first. A single member
// may restore itself in Open, which takes long, and which the next start repeats if the process
// exits meanwhile. Open also limits the heap of the process, and adjusts that limit until ctx is done.
func Open(ctx context.Context, cfg replkv.Config) (*replkv.DB, error) {
	sizing.LimitHeap(ctx, cfg.CacheBytes, cfg.Logger)
	if !cfg.Archive.RestoreEmpty {
		return replkv.Open(cfg)
	}
	type result struct {
		db  *replkv.DB
		err error
	}
	opened := make(chan result)
	go func() {
		db, err := replkv.Open(cfg)
		select {
		case opened <- result{db, err}:
		case <-ctx.Done():
			if err == nil {
				db.Close()
			}
		}
	}()
	select {
	case r := <-opened:
		return r.db, r.err
	case <-ctx.Done():
		return nil, nil
	}
}
