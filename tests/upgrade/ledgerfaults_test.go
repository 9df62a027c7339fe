//go:build full

package upgrade

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// TestLedgerFindsFaults puts one fault at a time into a correct run.
func TestLedgerFindsFaults(t *testing.T) {
	type run struct {
		ledger
		left     contents
		leases   []kv.LeaseInfo
		restores kv.Revision
	}
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	correct := func() *run {
		r := &run{leases: []kv.LeaseInfo{{ID: 7, TTL: longTTL, Remaining: longTTL}}, restores: 2}
		write := func(key string, ttl time.Duration, lease kv.LeaseID) {
			rev := kv.Revision(len(r.events) + 1)
			now := at(2 * int64(rev))
			item := kv.Item{Key: key, Value: []byte("1"), ModRevision: rev, Lease: lease}
			r.acks = append(r.acks, ack{Key: key, Value: "1", Revision: rev, TTL: ttl, Began: now, Ended: now})
			r.events = append(r.events, event{kv.Event{Kind: kv.EventPut, Item: item}, rev, now})
		}
		write("short", 10*time.Second, 6)
		write("long", longTTL, 7)
		write("orders/x", 0, 0)
		write("shipped/x", 0, 0)
		r.events = append(r.events, event{kv.Event{Kind: kv.EventDelete, Item: kv.Item{Key: "short"}}, 5, at(13)})
		r.acks = append(r.acks,
			ack{Kind: "lock", Revision: 1, Began: at(1), Ended: at(3)},
			ack{Kind: "lock", Revision: 2, Began: at(3), Ended: at(4)},
			ack{Kind: "renewal", Key: "short", Revision: 1, TTL: 10 * time.Second, Began: at(3), Ended: at(3)})
		r.left = r.at(5)
		return r
	}
	check := func(r *run) error {
		_, err := r.restored(moment{at(5), at(5)}, r.restores, at(30))
		return errors.Join(err, r.checkWrites(), r.checkContents(r.left, 5), r.checkEnds(), r.checkLock(),
			r.checkSurvivors(r.left, r.leases, at(20)), r.left.checkJobs())
	}
	must(t, check(correct()))
	for want, spoil := range map[string]func(*run){
		"a write is lost":        func(r *run) { r.events = r.events[1:] },
		`"long" differs`:         func(r *run) { delete(r.left, "long") },
		`"extra" differs`:        func(r *run) { r.left["extra"] = kv.Item{Key: "extra"} },
		"ended early, after 9s":  func(r *run) { r.events[4].seen = at(12) },
		"ended early, after 7s":  func(r *run) { r.events[4].Item.Key = "orders/x" },
		"a lease stays":          func(r *run) { r.leases[0].TTL = time.Second },
		"stays after its lease":  func(r *run) { r.leases = nil },
		"stays with a TTL of 0s": func(r *run) { r.left["short"] = kv.Item{Key: "short", ModRevision: 1} },
		"has only 1m0s left":     func(r *run) { r.leases[0].Remaining = time.Minute },
		"two holders":            func(r *run) { r.acks[5].Began = at(2) },
		"token does not rise":    func(r *run) { r.acks[5].Revision = 1 },
		`shipped "" times`:       func(r *run) { delete(r.left, "shipped/x") },
		`shipped "2" times`:      func(r *run) { r.left["shipped/x"] = kv.Item{Value: []byte("2")} },
		"lacks":                  func(r *run) { r.restores = 1 },
		"has the later write":    func(r *run) { r.restores = 3 },
	} {
		r := correct()
		spoil(r)
		if err := check(r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
