//go:build full

package upgrade

import (
	"slices"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/kv"
)

// expiring is a key with a TTL of an hour, which the old release has stored.
type expiring struct {
	op    *operator
	db    *client.Client
	item  kv.Item
	began time.Time     // when its Set was called
	left  time.Duration // at the last check
}

func (o *operator) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *operator) dial(endpoints ...string) *client.Client {
	db, err := client.Dial(client.Config{Endpoints: endpoints, Insecure: true, RequestTimeout: timeout})
	o.must(err)
	o.t.Cleanup(func() { db.Close() })
	return db
}

func (o *operator) setExpiring(key string) *expiring {
	db := o.dial(o.endpoints...)
	e := &expiring{op: o, db: db, began: time.Now(), left: time.Hour}
	rev, err := db.Set(o.t.Context(), key, nil, kv.TTL(time.Hour))
	o.must(err)
	o.writes = append(o.writes, call{Op: "ttl", Key: key, Revision: int64(rev), Began: e.began.UnixNano(), Ended: time.Now().UnixNano()})
	e.item, err = db.Get(o.t.Context(), key)
	o.must(err)
	return e
}

// check fails if the key has another lease, has lost time, or has gained time since the last check.
func (e *expiring) check() {
	t := e.op.t
	t.Helper()
	item, err := e.db.Get(t.Context(), e.item.Key)
	e.op.must(err)
	info, err := e.db.TimeToLive(t.Context(), e.item.Lease, kv.WithKeys())
	e.op.must(err)
	if item.Lease != e.item.Lease || info.TTL != time.Hour || !slices.Equal(info.Keys, []string{item.Key}) {
		t.Fatalf("%+v has become %+v, and its lease is %+v", e.item, item, info)
	}
	if least := time.Hour - time.Since(e.began); info.Remaining < least || info.Remaining > e.left {
		t.Fatalf("%s has %v left, want %v to %v", item.Key, info.Remaining, least, e.left)
	}
	e.left = info.Remaining
}

// expire shortens the TTL, and waits for the key's end. The history of the loads must have been
// checked.
func (e *expiring) expire() {
	ctx := e.op.t.Context()
	_, err := e.db.Set(ctx, e.item.Key, nil, kv.TTL(time.Second))
	e.op.must(err)
	e.op.must(cluster.Poll(timeout, func() bool {
		items, err := e.db.GetMany(ctx, e.item.Key)
		return err == nil && len(items) == 0
	}))
}
