package disk

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/busy"
)

// Yielding returns a filter policy that makes flushes and compactions pause while they write
// tables. Without these pauses, they would occupy a CPU for tens of milliseconds at a time. Pebble
// has no other hook that is called on their goroutines.
func Yielding(p pebble.FilterPolicy) pebble.FilterPolicy { return yielding{p} }

type yielding struct{ pebble.FilterPolicy }

func (p yielding) NewWriter(t pebble.FilterType) pebble.FilterWriter {
	return &yieldingWriter{FilterWriter: p.FilterPolicy.NewWriter(t)}
}

type yieldingWriter struct {
	pebble.FilterWriter
	rows int
}

// yieldEvery is the number of rows between two pauses. Writing them takes about 200 us, whatever the
// size of the table.
const yieldEvery = 256

// AddKey is called for each row of a table.
func (w *yieldingWriter) AddKey(key []byte) {
	w.FilterWriter.AddKey(key)
	if w.rows++; w.rows%yieldEvery == 0 {
		yield()
	}
}

// writing is the number of tables that all engines in this process are currently writing to real files.
var writing atomic.Int32

// yield lets other goroutines run. Gosched is not enough if tables are being written on all
// processors: as long as any goroutine is ready to run, Go checks for network events only every 10
// ms, and each message between members could be delayed by that long. A sleeping goroutine does not
// count as ready. In a busy process, it does not pause: the engine would get almost no time.
func yield() {
	if int(writing.Load()) < runtime.GOMAXPROCS(0) || busy.Now() {
		busy.Yield()
		return
	}
	<-time.After(20 * time.Microsecond)
}
