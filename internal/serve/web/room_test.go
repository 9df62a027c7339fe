package web

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// use takes random steps with a hold, and releases it.
func use(t *testing.T, h *hold, random *rand.Rand) {
	defer h.release()
	for range 12 {
		size := random.IntN(1 << (14 + random.IntN(9)))
		switch random.IntN(4) {
		case 0:
			h.resize(size)
		case 1:
			h.deadline = time.Time{} // as for a new request
			h.await(t.Context(), size)
		case 2:
			h.release()
		case 3:
			h.writer(pause(random.IntN(3000))).Write([]byte{0})
			h.rest()
		}
		time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
	}
}

// pause is a client that takes this many milliseconds to read.
type pause int

func (p pause) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(p) * time.Millisecond)
	return len(b), nil
}

func TestRoomIsNeitherLostNorLeftUnused(t *testing.T) {
	const bytes = 4 << 20
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			all := newRooms(bytes)
			all.mostWaiting = 5 + int(seed)
			holds := make([]*hold, 40)
			var users sync.WaitGroup
			defer users.Wait()
			for i := range holds {
				holds[i] = &hold{rooms: all, evict: func() {}}
				users.Go(func() { use(t, holds[i], rand.New(rand.NewPCG(seed, uint64(i)))) })
			}
			for i := 0; i < 500 && !t.Failed(); i++ {
				time.Sleep(200 * time.Millisecond)
				synctest.Wait()
				all.mu.Lock()
				for r, total := range map[*room]int{&all.medium: bytes / 2, &all.large: bytes} {
					for _, h := range holds {
						if h.room == r {
							total -= h.bytes
						}
					}
					if oldest := r.waiting.Front(); r.free != total || total < 0 || (oldest != nil && oldest.Value.(*waiter).bytes <= total) {
						t.Errorf("seed %d: %d bytes count as free, %d are, and %d requests wait", seed, r.free, total, r.waiting.Len())
					}
				}
				all.mu.Unlock()
			}
		})
	}
}

// The room is always busy, and the value is longer at each read.
func TestAnswerThatGrowsWaitsOnce(t *testing.T) {
	for name, growth := range map[string]int{"a little": 1, "beyond the free room": 100_000} {
		synctest.Test(t, func(t *testing.T) {
			all := newRooms(4 << 20)
			var others sync.WaitGroup
			defer others.Wait()
			for range 20 {
				others.Go(func() {
					for range 10 {
						h := &hold{rooms: all}
						h.await(t.Context(), 1<<20-1000)
						time.Sleep(time.Second)
						h.release()
					}
				})
			}
			time.Sleep(time.Millisecond)
			h, size, began := &hold{rooms: all}, 1_000_000, time.Now()
			defer h.release()
			err := h.fill(t.Context(), func() (int, error) {
				if size += growth; !h.resize(size) {
					return size, nil
				}
				return 0, nil
			})
			if time.Since(began) > patience || (growth == 1 && err != nil) {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		})
	}
}
