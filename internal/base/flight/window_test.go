package flight

import (
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

// fly lets a flight take its time.
func fly(w *Window, bytes int, network, work time.Duration) {
	f := w.Begin(bytes)
	time.Sleep(network + work)
	w.End(f, network)
}

// fill begins as many flights as there is space for.
func fill(w *Window, bytes int) (all []Flight) {
	for w.CanSend() {
		all = append(all, w.Begin(bytes))
	}
	return all
}

func TestWindowFollowsNetworkAndWork(t *testing.T) {
	for _, c := range []struct {
		network, work time.Duration
		want          int
	}{
		{0, 0, 2},
		{0, 50 * ms, 2},      // a slow disk
		{ms / 4, ms / 10, 2}, // a local network and a fast disk
		{2 * ms, 5 * ms, 2},  // a busy processor
		{2 * ms, ms, 6},
		{20 * ms, 10 * ms, 6},
		{20 * ms, ms, 2 + MaxExtra},
		{20 * ms, time.Second, 2}, // little bandwidth
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &Window{Base: 2}
			fly(w, 100, c.network, c.work)
			if got := len(fill(w, 100)); got != c.want || w.Wide() != (got > 2) {
				t.Errorf("%+v: %d flights", c, got)
			}
		})
	}
}

func TestWindowRecoversFromPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Window{Base: 1}
		fly(w, 100, 20*ms, ms)
		fly(w, 100, 20*ms, time.Second)
		if w.Wide() {
			t.Errorf("%d extra flights after a pause", w.extra)
		}
		for range 8 {
			fly(w, 100, 20*ms, ms)
		}
		if w.extra != MaxExtra {
			t.Errorf("%d extra flights", w.extra)
		}
	})
}

func TestBytesFollowWhatHasArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 512 << 10
		w := &Window{Base: 1}
		fly(w, 0, 20*ms, ms)
		round := func(want int) {
			t.Helper()
			all := fill(w, size)
			if len(all)*size != want {
				t.Errorf("%d bytes in flight, want %d", len(all)*size, want)
			}
			time.Sleep(21 * ms)
			for _, f := range all {
				w.End(f, 20*ms)
			}
		}
		round(FirstBytes)
		round(3 * FirstBytes)
		round(MaxBytes)
		round(MaxBytes)
		time.Sleep(time.Second)
		round(FirstBytes)
		w.Bytes = size
		round(size)
	})
}

func TestMoreLargeFlights(t *testing.T) {
	for network, want := range map[time.Duration]int{ms: 1, 20 * ms: 4} {
		synctest.Test(t, func(t *testing.T) {
			w := &Window{Base: 1}
			fly(w, 0, network, 30*ms)
			if got := len(fill(w, largeFlight)); got != want {
				t.Errorf("%d flights with a round trip of %v, want %d", got, network, want)
			}
		})
	}
}

func TestFlightsAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wake := make(chan struct{})
		w := &Window{Base: 2, Wake: func() { wake <- struct{}{} }}
		fly(w, 100, 33*ms, ms)
		began := time.Now()
		for w.CanSend() {
			for !w.Due() {
				<-wake
			}
			w.Begin(100)
		}
		if took := time.Since(began); took != MaxExtra*2*ms {
			t.Errorf("the window was full after %v", took)
		}
	})
}

func TestRoundTripFollowsShortestSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r RoundTrip
		note := func(n int, every, took, want time.Duration) {
			t.Helper()
			for range n {
				time.Sleep(every)
				r.Note(took)
			}
			if got := r.Get(); got != want {
				t.Errorf("%v after %d samples of %v, want %v", got, n, took, want)
			}
		}
		note(0, 0, 0, 0)
		note(1, 0, 12*ms, 0)
		note(1, 0, 5*ms, 0) // a busy machine
		note(1, 0, 4*ms, 3*ms)
		note(2, 0, ms, ms)
		note(100, ms, 50*ms, ms)       // a short time under load
		note(3, time.Minute, 9*ms, ms) // a few samples
		note(8, time.Second, 20*ms, 20*ms)
	})
}
