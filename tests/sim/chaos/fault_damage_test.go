//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/kv"
)

// damaged changes a running member's data silently. A scrub must find that, and the fault ends when
// the member has repaired itself.
type damaged struct {
	n      *node
	change func(ctx context.Context) error
}

// scrub asks the member to scrub its files and to compare its data.
func (n *node) scrub(ctx context.Context) error {
	_, err := n.status.Scrub(ctx, &replkvv1.ScrubRequest{})
	return err
}

func (f damaged) begin() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	f.n.l.damaged = true
	if err := f.change(ctx); err != nil {
		return err
	}
	f.n.scrub(ctx) // passes if a read has found the damage first, and it has been repaired
	return nil
}

func (f damaged) end() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	err := eventually(time.Minute, func() error {
		s, err := f.n.tell(ctx)
		if err == nil && s.GetHealth() != string(replkv.Healthy) {
			err = fmt.Errorf("%v was not repaired: %s", f.n, s.GetHealthReason())
		}
		return err
	})
	return errors.Join(err, f.n.scrub(ctx))
}

// flipBytes changes a byte in each of a member's tables and value files.
func flipBytes(n *node, rng *rand.Rand) fault {
	return damaged{n, func(context.Context) error {
		var errs []error
		for _, pattern := range []string{"*.sst", "*.blob"} {
			names, err := filepath.Glob(filepath.Join(n.mnt, "data/state/db-*", pattern))
			for _, name := range names {
				errs = append(errs, flipByte(name, rng))
			}
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	}}
}

// flipByte skips a file that is empty or has just been deleted.
func flipByte(name string, rng *rand.Rand) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	b, at := make([]byte, 1), rng.Int64N(info.Size())
	if _, err := f.ReadAt(b, at); err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{^b[0]}, at)
	return errors.Join(err, f.Sync())
}

// No workload reads plantedKey. The comparison at the end of the round does.
const plantedKey, plantedValue = "planted", "wrong"

// changeValue changes a value on one member, and keeps the checksums valid.
func changeValue(n *node, _ *rand.Rand) fault {
	return damaged{n, func(ctx context.Context) error {
		var rev kv.Revision
		err := eventually(30*time.Second, func() (err error) {
			if rev, err = n.kv.Set(ctx, plantedKey, []byte("right")); err == nil {
				_, err = n.kv.Revision(ctx, kv.AtLeast(rev))
			}
			return err
		})
		if err := errors.Join(err, n.signal(syscall.SIGUSR1)); err != nil {
			return err
		}
		return eventually(30*time.Second, func() error {
			item, err := n.kv.Get(ctx, plantedKey, kv.AtLeast(rev))
			if err == nil && string(item.Value) != plantedValue {
				err = fmt.Errorf("%v has not changed the value", n)
			}
			return err
		})
	}}
}

// plantOnSignal runs in the member's process, and changes the value after each SIGUSR1.
func plantOnSignal(db *replkv.DB) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	go func() {
		for range signals {
			if err := hook.Inspect(db).Plant(plantedKey, plantedValue); err != nil {
				fmt.Fprintln(os.Stderr, "could not change the value:", err)
			}
		}
	}()
}
