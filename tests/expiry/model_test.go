package expiry

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/command"
)

// model is what a store of any format must contain.
type model struct {
	items  map[string]item
	leases map[*lease]bool
	byID   map[replkv.LeaseID]*lease // also those that have ended
	rows   map[string]replkv.LeaseID // the index rows that have a lease, as events have shown them
}

type item struct {
	value string
	lease *lease // nil for a permanent key
}

type lease struct {
	id      replkv.LeaseID // 0 until the store has chosen it
	ttl     time.Duration
	granted bool
	kept    bool // it has had a keep-alive
	keys    map[string]bool

	promised         time.Time // no fault may end it before this
	earliest, latest time.Time // when the present leader may consider it due
}

// ID returns 0 for no lease.
func (l *lease) ID() replkv.LeaseID {
	if l == nil {
		return 0
	}
	return l.id
}

func (l *lease) String() string {
	return fmt.Sprintf("lease %d (TTL %v, granted %t, keys %q)", l.id, l.ttl, l.granted, slices.Sorted(maps.Keys(l.keys)))
}

// renew gives the lease its whole TTL, for a call that has just returned.
func (l *lease) renew(called time.Time) {
	l.promised = called.Add(l.ttl)
	l.earliest, l.latest = l.promised, time.Now().Add(l.ttl)
}

func (m *model) newLease(ttl time.Duration, called time.Time) *lease {
	l := &lease{ttl: ttl, keys: map[string]bool{}}
	l.renew(called)
	m.leases[l] = true
	return l
}

// effects are the changes of one revision by key. A deletion is nil.
type effects map[string]*item

// plan returns the effects of a transaction's steps, and creates or renews their leases. Each step
// sees the state before the transaction.
func (m *model) plan(format replkv.Format, called time.Time, ops []replkv.Op) effects {
	out := effects{}
	named := map[replkv.LeaseID]bool{}
	for _, op := range ops {
		named[op.Lease] = format >= command.Format6
	}
	for _, op := range ops {
		key, _ := op.Range.Single()
		switch op.Kind {
		case replkv.OpSet:
			out[key] = &item{string(op.Value), m.leaseAfter(key, op, named, called)}
		case replkv.OpAdd:
			n, _ := strconv.ParseInt(m.items[key].value, 10, 64) // a missing key counts as 0
			op.KeepLease = true
			out[key] = &item{fmt.Sprint(n + op.Delta), m.leaseAfter(key, op, named, called)}
		case replkv.OpDelete:
			for key := range m.items {
				if op.Range.Contains(key) {
					out[key] = nil
				}
			}
		}
	}
	return out
}

// leaseAfter returns the lease of a key after op. A TTL does not renew the leases in named.
func (m *model) leaseAfter(key string, op replkv.Op, named map[replkv.LeaseID]bool, called time.Time) *lease {
	before, exists := m.items[key]
	switch l := before.lease; {
	case op.KeepLease && exists:
		return l
	case op.TTL == 0:
		return m.byID[op.Lease]
	case l != nil && !l.granted && len(l.keys) == 1 && !named[l.id] && !strings.HasPrefix(key, records): // a record shares with its index row
		l.ttl = op.TTL
		l.renew(called)
		return l
	}
	return m.newLease(op.TTL, called)
}

// apply also ends each lease of a TTL that has lost its last key.
func (m *model) apply(changes effects) {
	var left []*lease
	for key, after := range changes {
		if l := m.items[key].lease; l != nil {
			delete(l.keys, key)
			left = append(left, l)
		}
		if after == nil {
			delete(m.items, key)
			continue
		}
		m.items[key] = *after
		if after.lease != nil {
			after.lease.keys[key] = true
		}
	}
	for _, l := range left {
		if !l.granted && len(l.keys) == 0 {
			delete(m.leases, l)
		}
	}
}

// end removes a lease, and returns the deletions of its keys.
func (m *model) end(l *lease) effects {
	delete(m.leases, l)
	out := effects{}
	for key := range l.keys {
		out[key] = nil
	}
	return out
}

// rowsOf returns the index rows that are attached to a lease.
func (m *model) rowsOf(l *lease) (keys []string) {
	for key, id := range m.rows {
		if id == l.id {
			keys = append(keys, key)
		}
	}
	return keys
}
