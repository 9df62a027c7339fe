// Package leasekeys finds out whether a caller may write all keys of a lease, without reading all of
// a large one.
//
// The application's function decides about rights, and may be any function. So nothing follows from
// its answers for other keys, callers or times. Keys are skipped only if it allows the caller a
// whole range that contains them. A function may expect only single keys in a Set or a keep-alive,
// and misjudge a range there. So it must also allow a DeleteRange of that range, which shows that the
// caller could delete these keys anyway.
//
// Package service calls it for remote clients, and the bridge for the module etcd.
package leasekeys

import (
	"sort"

	"github.com/replkv/replkv/kv"
)

// FirstPage is how many keys are read before any are skipped.
const FirstPage = 64

// Check is the check of one lease for one call.
type Check struct {
	Op string // as in kv.Access
	// Read returns up to limit keys of the lease, in order, that are not below from.
	Read func(from string, limit int) ([]string, error)
	// Allows asks the application. A refusal does not fail the call.
	Allows func(kv.Access) bool
}

// Remaining returns the keys for which the caller still needs the right to write. keys is the result
// of Read("", FirstPage).
func (c Check) Remaining(keys []string) (remaining []kv.Range, err error) {
	for limit := FirstPage; ; {
		for _, key := range keys {
			remaining = append(remaining, kv.Key(key))
		}
		if len(keys) < limit {
			return remaining, nil
		}
		last := keys[len(keys)-1]
		allowed, ok := c.widest(last)
		if !ok || !allowed.Contains(keys[len(keys)/2]) {
			limit *= 4 // a function that allows only single keys or small ranges gets few needless questions
		}
		_, next, open := allowed.Bounds()
		if open {
			return remaining, nil
		}
		if keys, err = c.Read(next, limit); err != nil {
			return nil, err
		}
	}
}

// widest returns the range of a short prefix of key that the caller may write. If it finds none, it
// returns the key alone, and false.
func (c Check) widest(key string) (r kv.Range, ok bool) {
	n := sort.Search(len(key)+1, func(n int) bool { return c.allows("DeleteRange", key[:n]) && c.allows(c.Op, key[:n]) })
	if n > len(key) {
		return kv.Key(key), false
	}
	return kv.Prefix(key[:n]), true
}

func (c Check) allows(op, prefix string) bool {
	return c.Allows(kv.Access{Kind: kv.AccessWrite, Op: op, Ranges: []kv.Range{kv.Prefix(prefix)}})
}
