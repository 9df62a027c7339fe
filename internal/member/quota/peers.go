package quota

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/base/margin"
	"github.com/replkv/replkv/internal/member/datadir"
)

// This file lets a deletion respect the disks of the other members, because every member has to apply it. Even equal disks
// differ for a while, for example during a backup. A follower that is low on space tells the leader how many bytes of
// deletions it has room for. The leader answers each member with the least that it has heard of. See margin.Exchange.

// largestDeletion is more than one operation can write by deleting keys.
const largestDeletion = 128 << 20

// deletionRoom returns what a member reports, or 0 if it has plenty of space. Deletions may take half of what is free above
// a quarter of the reserve. If other programs have taken more than that, they still get a little.
func deletionRoom(disk datadir.Supply) uint64 {
	if disk.Total == 0 || disk.Free >= max(2*disk.Reserve, largestDeletion) {
		return 0
	}
	return uint64(max(disk.Free-disk.Reserve/4, (disk.Free-3*margin.Last)/8, 2) / 2)
}

// peerReports has the leader's latest report from each follower that is low on space.
type peerReports struct {
	mu     sync.Mutex // protects the field below
	latest map[string]report
}

type report struct {
	room uint64
	at   time.Time
}

// recent returns the rooms that were reported lately, and forgets the others.
func (p *peerReports) recent() map[string]uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	rooms := map[string]uint64{}
	for id, r := range p.latest {
		if time.Since(r.at) < wordLasts {
			rooms[id] = r.room
		} else {
			delete(p.latest, id)
		}
	}
	return rooms
}

// OwnRoom implements margin.Exchange.
func (q *Quota) OwnRoom() uint64 { return q.ownRoom.Load() }

// HearOwnRoom implements margin.Exchange.
func (q *Quota) HearOwnRoom(id string, room uint64) {
	q.reports.mu.Lock()
	defer q.reports.mu.Unlock()
	if room == 0 {
		delete(q.reports.latest, id)
	} else {
		q.reports.latest[id] = report{room, time.Now()}
	}
}

// LeastRoom implements margin.Exchange.
func (q *Quota) LeastRoom() uint64 { return q.leastRoom.Load() }

// HearLeastRoom implements margin.Exchange.
func (q *Quota) HearLeastRoom(room uint64) {
	if room > 0 {
		q.budget.hearPeers(int64(min(room, math.MaxInt64)), time.Now())
	}
}

// gatherRooms updates LeastRoom. A minority with small disks counts only if the leader is low on space too. Otherwise writes
// go on without regard to it, and it would hold up the expiry of keys for nothing.
func (q *Quota) gatherRooms() {
	var ofFollowers, least uint64
	if _, _, leads := q.cfg.Node.Leader(); leads {
		rooms, voters, roomy := q.reports.recent(), q.cfg.Node.Voters(), 0
		for _, v := range voters {
			if rooms[string(v.ID)] == 0 {
				roomy++
			}
		}
		if least = q.OwnRoom(); least > 0 || roomy <= len(voters)/2 {
			for _, room := range rooms {
				ofFollowers, least = min(cmp.Or(ofFollowers, room), room), min(cmp.Or(least, room), room)
			}
		}
	}
	q.leastRoom.Store(least)
	q.HearLeastRoom(ofFollowers)
	q.budget.agePeers(time.Now())
}

// peerLimit is the part of a budget that limits deletions to the room of the other members. The budget's mutex protects it.
type peerLimit struct {
	active atomic.Bool
	room   int64
	heard  time.Time
	// recent has the bytes of the deletions in the current and the previous period, which room may not show yet.
	recent [2]int64
	period time.Time // when the current one began
}

// fits reports whether a deletion fits now, and whether it will once the reports show the recent ones.
func (l *peerLimit) fits(bytes int64) (now, later bool) {
	if !l.active.Load() {
		return true, true
	}
	return bytes <= l.room-l.recent[0]-l.recent[1], bytes <= l.room
}

func (b *budget) hearPeers(room int64, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit.room, b.limit.heard = room, now
	b.limit.active.Store(true)
	b.tight.Store(true)
}

// agePeers begins a new period if that is due, and ends the limit once no member has been reported as low on space for a while.
func (b *budget) agePeers(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l := &b.limit; now.Sub(l.period) >= measureEvery {
		l.recent, l.period = [2]int64{0, l.recent[0]}, now
		l.active.Store(now.Sub(l.heard) < wordLasts)
	}
}

// peersHaveRoomFor reports whether a deletion of this size would not even have to wait for the other members.
func (b *budget) peersHaveRoomFor(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, _ := b.limit.fits(bytes)
	return now
}
