package fulldisk

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

const mib = 1 << 20

func play(t *testing.T, seed uint64, s setting, scene func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed, s)
		scene(w)
		w.verify()
		w.recover()
	})
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

// drawSetting returns disks on which the store can take 48 MiB before it is refused, because a seed
// costs what it writes. If whole is true, a single store may take all of its disk.
func drawSetting(r *rand.Rand, whole bool) setting {
	s := setting{members: pick(r, 1, 1, 3), total: pick[int64](r, 64, 64, 64, 100, 256, 512, 1024) * mib, archived: r.IntN(4) == 0}
	if s.free = s.total/4 + 48*mib; whole && s.members == 1 {
		s.free = s.total
	}
	return s
}

func (w *world) drawShape() shape {
	return shape{keyBytes: pick(w.Rand, 16, 32, 200, 1000, 4000), valueBytes: pick(w.Rand, 0, 16, 100, 1000, 20_000, 100_000, mib),
		ttl: pick(w.Rand, 0, 0, 0, 20*time.Second, 24*time.Hour), keys: pick(w.Rand, 0, 0, 0, 0, 100, 5000),
		writers: pick(w.Rand, 1, 1, 4, 32), pause: pick(w.Rand, 0, time.Millisecond, 20*time.Millisecond)}
}

// affordable limits bytes to a few thousand writes, because each of them costs real time.
func (s shape) affordable(bytes int64) int64 {
	return min(bytes, bytes>>11*int64(s.keyBytes+s.valueBytes+50))
}

// step does one thing that may happen to a store.
func (w *world) step(room int64) {
	switch w.IntN(12) {
	case 0, 1, 2:
		s := w.drawShape()
		w.say("wrote %+v: %v", s, w.write(s, s.affordable(room/8)))
	case 3:
		prefix := fmt.Sprintf("%s%.*x", dataPrefix, w.IntN(2), w.IntN(16))
		w.say("deleted %s: %v", prefix, w.clear(prefix))
	case 4:
		w.compact()
		w.say("compacted")
	case 5:
		w.enqueue(100)
		w.say("ran jobs")
	case 6:
		w.beginBackup()
		w.say("began a backup")
	case 7, 8:
		w.returnAbsent()
		i, kill := w.IntN(len(w.disks)), w.IntN(2) == 0
		if w.cluster != nil { // the others must be a quorum without i
			if status := w.cluster.DB(w.leader()).Status(); status.Members[(i+1)%3].Lag+status.Members[(i+2)%3].Lag > 0 {
				return
			}
		}
		away := w.cluster != nil && w.IntN(2) == 0
		if w.stop(i, kill); !away {
			w.start(i)
		}
		w.say("stopped member %d; killed: %v, stays away: %v", i, kill, away)
	case 9:
		if w.bucket != nil {
			w.bucket.SetFaults(func(string, string) membucket.Fault { return membucket.Fail })
			w.say("the bucket is away")
		}
	case 10:
		w.endBackups()
		w.returnAbsent()
		w.say("the troubles have ended")
	case 11:
		w.sleep(30 * time.Second)
		w.say("waited")
	}
}

// TestFullDisk fills disks in random ways. REPLKV_FULLDISK_SEEDS=FIRST:COUNT selects the seeds.
func TestFullDisk(t *testing.T) {
	sweep.Heavy(t)
	first, count := sweep.Seed(), sweep.Size[uint64](3, 100)
	if seeds := os.Getenv("REPLKV_FULLDISK_SEEDS"); seeds != "" {
		if _, err := fmt.Sscanf(seeds, "%d:%d", &first, &count); err != nil {
			t.Fatalf("REPLKV_FULLDISK_SEEDS is not FIRST:COUNT: %v", err)
		}
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			s := drawSetting(rand.New(rand.NewPCG(seed, 0)), seed%50 == 49)
			t.Logf("%+v", s)
			play(t, seed, s, func(w *world) {
				room := s.free - s.total/4
				for range 4 {
					w.step(room)
				}
				for full := false; !full; {
					shape := w.drawShape()
					shape.keys = 0
					full = !w.write(shape, shape.affordable(room/4))
					w.say("wrote %+v: %v", shape, !full)
				}
				for range 6 {
					w.step(room)
				}
			})
		})
	}
}
