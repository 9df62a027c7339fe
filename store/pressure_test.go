package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/engine"
)

// TestPressure checks that the pressure depends on how much data has been flushed but not merged.
// It must start to rise once compactions fall behind, and reach its maximum before Pebble blocks
// writes.
func TestPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open("state", Options{FS: disk.NewMem()})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		l := &loader{tb: t, s: s, index: 1}
		if _, err := s.Apply([]Entry{openSessionEntry(1)}); err != nil {
			t.Fatal(err)
		}
		e := s.eng.Load()
		var deepest int32
		for range 20 { // compactions start at 8
			l.fill(1000) // the same keys every time, so that the tables overlap
			if _, err := s.Flush(); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			deep := e.DB.Metrics().Levels[0].Sublevels
			if got := e.TestHooks().Depth.Load(); got != deep {
				t.Fatalf("there are %d sublevels, but depth is %d", deep, got)
			}
			deepest = max(deepest, deep)
		}
		if deepest < 2 {
			t.Errorf("only %d sublevels: the test proves nothing", deepest)
		}
		for depth, want := range map[int32]float64{0: 0, engine.EasyDepth: 0, (engine.EasyDepth + engine.FullDepth) / 2: 0.5, engine.FullDepth: 1, engine.StopDepth: 1} {
			e.TestHooks().Depth.Store(depth)
			if got := s.Pressure(); got != want {
				t.Errorf("%d sublevels: pressure %v, want %v", depth, got, want)
			}
		}
	})
}

// TestPressureAfterOpen checks that the depth is known right after opening and is updated after
// every flush, even if a compaction ends while the engine is being opened. (Such a compaction once
// made the store ignore all later ones.)
func TestPressureAfterOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.NewMem()
		s, err := Open("state", Options{FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		l := &loader{tb: t, s: s, index: 1}
		if _, err := s.Apply([]Entry{openSessionEntry(1)}); err != nil {
			t.Fatal(err)
		}
		grow := func() {
			l.fill(1000)
			if _, err := s.Flush(); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		for range 3 {
			grow()
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if s, err = Open("state", Options{FS: fs}); err != nil {
			t.Fatal(err)
		}
		defer func() { s.Close() }()
		l.s = s
		e := s.eng.Load()
		check := func(when string, least int32) {
			t.Helper()
			synctest.Wait()
			if got, deep := e.TestHooks().Depth.Load(), e.DB.Metrics().Levels[0].Sublevels; got != deep || deep < least {
				t.Errorf("%s: depth is %d, but there are %d sublevels", when, got, deep)
			}
		}
		check("opened", 3)
		e.TestHooks().Refs.Store(0) // as if the engine were still being opened
		e.TestHooks().Measure()
		synctest.Wait()
		e.TestHooks().Refs.Store(1)
		grow()
		check("grown", 0)
	})
}

// TestPace checks that there is no pause without pressure, and that the pause grows with the
// pressure, is proportional to how long an entry takes, and has an upper limit.
func TestPace(t *testing.T) {
	const took = 2 * time.Millisecond
	if p := pace(took, 0); p != 0 {
		t.Errorf("no pressure: %v", p)
	}
	before := time.Duration(0)
	for x := 0.1; x < 0.95; x += 0.1 {
		p := pace(took, x)
		if p <= before || p > maxPace {
			t.Errorf("pressure %.1f: %v after %v", x, p, before)
		}
		if twice := pace(2*took, x); (twice - 2*p).Abs() > time.Microsecond {
			t.Errorf("pressure %.1f: pause %v after an entry of %v, but %v after one of twice that", x, p, took, twice)
		}
		before = p
	}
	for _, x := range []float64{1 - 1e-9, 1} {
		if p := pace(took, x); p != maxPace {
			t.Errorf("full pressure, %v: %v", x, p)
		}
	}
	if p := pace(time.Minute, 0.5); p != maxPace {
		t.Errorf("a long entry: %v", p)
	}
}
