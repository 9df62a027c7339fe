package engine

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/wait"
)

// Size returns how much disk space the engine's files take up.
func (e *Engine) Size() int64 { return e.files.total.Load() }

// LiveSize returns the size of the files that contain the current data, as of the latest
// measurement.
func (e *Engine) LiveSize() int64 { return e.live.Load() }

// SizeWithoutWaste is like LiveSize, but leaves out the values to which no row refers.
func (e *Engine) SizeWithoutWaste() int64 { return e.used.Load() }

// deletionTimeout is how long AwaitDeletions waits. A reader may need old files for much longer.
const deletionTimeout = 2 * time.Second

// AwaitDeletions waits until Pebble has deleted the files that compactions have replaced.
func (e *Engine) AwaitDeletions(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < deletionTimeout; {
		if err := e.MeasureNow(); err != nil {
			return err
		}
		if live := e.live.Load(); e.files.total.Load() < live+live/64+256<<10 { // the manifest is not live
			break
		}
		if wait.Pause(ctx, nil, 10*time.Millisecond) != nil {
			return ctx.Err()
		}
	}
	return nil
}

// Busy reports whether Pebble is flushing or compacting.
func (e *Engine) Busy() bool {
	var m *pebble.Metrics
	if e.WhileWell(func() error { m = e.DB.Metrics(); return nil }) != nil {
		return false // an engine that has failed does no more work
	}
	return m.Flush.NumInProgress > 0 || m.Compact.NumInProgress > 0
}
