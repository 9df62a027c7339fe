package budget

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const (
	mib     = 1 << 20
	maxWait = 10 * time.Second
)

// use takes random steps with a hold, and releases it.
func use(t *testing.T, h *Hold, random *rand.Rand) {
	defer h.Release()
	for range 12 {
		size := random.IntN(1 << (14 + random.IntN(10)))
		switch random.IntN(5) {
		case 0:
			h.Resize(size)
		case 1:
			h.deadline = time.Time{} // as for a new request
			h.Await(t.Context(), size)
		case 2:
			h.Release()
		case 3:
			stalls := random.IntN(2) == 0
			h.Watch(time.Second, func(Demand) {
				if h.StepAside(); stalls {
					h.Forfeit()
				}
			})
			time.Sleep(time.Duration(random.IntN(1<<random.IntN(13))) * time.Millisecond)
			h.Rest()
		case 4:
			h.Cover(size)
		}
		time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
	}
}

func TestSpaceIsNeitherLostNorLeftUnused(t *testing.T) {
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			r := New(Config{
				Bytes:      4 * mib,
				SlowBytes:  3 * mib,
				MaxWaiting: 5 + int(seed),
				MaxWait:    maxWait,
			})
			holds := make([]*Hold, 40)
			clients := make([]Client, 1+seed)
			var users sync.WaitGroup
			defer users.Wait()
			for i := range holds {
				holds[i] = r.Hold(&clients[i%len(clients)])
				users.Go(func() { use(t, holds[i], rand.New(rand.NewPCG(seed, uint64(i)))) })
			}
			for i := 0; i < 500 && !t.Failed(); i++ {
				time.Sleep(200 * time.Millisecond)
				synctest.Wait()
				r.mu.Lock()
				for l, total := range map[*lane]int{&r.medium: 2 * mib, &r.large: 4 * mib, &r.express: 2 * mib, &r.slow: 3 * mib} {
					for _, h := range holds {
						if h.lane == l {
							total -= h.bytes
						}
					}
					if oldest := l.waiting.Front(); l.free != total || total < 0 || (oldest != nil && oldest.Value.(*waiter).bytes <= total) {
						t.Errorf("seed %d: %d bytes count as free, %d are, and %d requests wait", seed, l.free, total, l.waiting.Len())
					}
				}
				for i := range clients {
					c := &clients[i]
					if next := c.waiting.Front(); next != nil && r.withinShareLocked(c, next.Value.(*waiter).bytes) {
						t.Errorf("seed %d: a transfer waits within its client's share", seed)
					}
				}
				r.mu.Unlock()
			}
			users.Wait()
			for i := range clients {
				if n := clients[i].bytes; n != 0 {
					t.Errorf("seed %d: %d bytes still count for a client", seed, n)
				}
			}
		})
	}
}

// transfer waits for a mebibyte of space, and holds it for the given time. It returns how long it
// has waited.
func transfer(t *testing.T, r *Semaphore, c *Client, takes time.Duration) time.Duration {
	h, began := r.Hold(c), time.Now()
	defer h.Release()
	if err := h.Await(t.Context(), mib-1000); err != nil {
		t.Error(err)
	}
	waited := time.Since(began)
	h.Watch(time.Second, func(Demand) {})
	time.Sleep(takes)
	return waited
}

// crowd starts n clients, each of which makes some transfers that take the given time.
func crowd(t *testing.T, r *Semaphore, n, each int, takes time.Duration) *sync.WaitGroup {
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			var c Client
			for range each {
				transfer(t, r, &c, takes)
			}
		})
	}
	synctest.Wait()
	return &all
}

// The space is always busy, and the value is longer at each read.
func TestAnswerThatGrowsWaitsOnce(t *testing.T) {
	for name, growth := range map[string]int{"a little": 1, "beyond the free space": 100_000} {
		synctest.Test(t, func(t *testing.T) {
			r := New(Config{Bytes: 4 * mib, MaxWait: maxWait})
			defer crowd(t, r, 20, 10, time.Second).Wait()
			time.Sleep(time.Millisecond)
			h, size, began := r.Hold(new(Client)), 1_000_000, time.Now()
			defer h.Release()
			err := h.Fill(t.Context(), func() (int, error) {
				if size += growth; !h.Resize(size) {
					return size, nil
				}
				return 0, nil
			})
			if time.Since(began) > maxWait || (growth == 1 && err != nil) {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		})
	}
}

func TestFastClientsPassSlowCrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Bytes: 16 * mib})
		defer crowd(t, r, 100, 3, 5*time.Second).Wait()
		for range 40 { // new clients, during each wave of the crowd
			var c Client
			time.Sleep(time.Second)
			for range 5 {
				if waited := transfer(t, r, &c, 10*time.Millisecond); waited > 0 {
					t.Fatalf("a fast client has waited for %v", waited)
				}
			}
		}
	})
}

// New clients keep arriving, and all turn out to be slow.
func TestTrialsLeaveSpaceForFastClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Bytes: 16 * mib})
		var known Client
		transfer(t, r, &known, time.Millisecond)
		for range 60 {
			defer crowd(t, r, 1, 1, 5*time.Second).Wait()
			time.Sleep(trialEvery)
		}
		if waited := transfer(t, r, &known, time.Millisecond); waited > 0 {
			t.Errorf("a fast client has waited for %v", waited)
		}
	})
}

func TestOneClientCannotFillTheSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Bytes: 16 * mib})
		var greedy Client
		var all sync.WaitGroup
		defer all.Wait()
		for range 1000 {
			all.Go(func() { transfer(t, r, &greedy, time.Minute) })
		}
		for range 5 {
			time.Sleep(50 * time.Second)
			if waited := transfer(t, r, &Client{pace: slow}, time.Second); waited > 0 {
				t.Errorf("another client has waited for %v", waited)
			}
		}
	})
}

func TestFastCrowdStarvesNoSlowClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Bytes: 16 * mib})
		var c Client
		transfer(t, r, &c, time.Second)
		defer crowd(t, r, 160, 100, 10*time.Millisecond).Wait()
		time.Sleep(time.Second)
		if waited := transfer(t, r, &c, time.Second); waited == 0 || waited > 100*time.Millisecond {
			t.Errorf("a slow client has waited for %v, but one round of the crowd takes 100 ms", waited)
		}
	})
}

func TestStalledClientForfeitsOnlyWhileOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Config{Bytes: 4 * mib})
		stalled := r.Hold(new(Client))
		defer stalled.Release()
		stalled.Resize(100 * mib) // it counts as the whole lane
		stalled.Watch(time.Second, func(Demand) { stalled.Forfeit() })
		time.Sleep(time.Minute + time.Millisecond)
		next := r.Hold(&Client{pace: slow})
		defer next.Release()
		if next.Resize(mib) {
			t.Fatal("the stalled client has lost its space, although nobody was waiting")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		if err := next.Await(ctx, mib); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a wait of less than the period has returned %v", err)
		}
		if waited := transfer(t, r, &Client{pace: slow}, 0); waited > time.Second {
			t.Errorf("the next client has waited for %v", waited)
		}
	})
}
