package workload

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

// appends is the list-append test from Elle and Jepsen: transactions read lists, and append unique
// elements to some of them. Unlike those tools, we do not have to search for cycles, because each
// transaction returns its revision, and watches report what was committed at each revision.
// checkPast compares the two. Every transaction must have read the lists as of its revision, and
// must have had no effect other than the appended elements. The order of the revisions must also
// match the real-time order.
type appends struct{}

const (
	appendKeys    = 4
	appendClients = 3
)

func listKey(i int) string { return fmt.Sprintf("list/%d", i) }

func (appends) begin(context.Context, *Load) error { return nil }
func (appends) settle(context.Context, *Load)      {}

func (appends) clients(r *Load) (out []func(context.Context)) {
	for range appendClients {
		c := r.newCaller()
		out = append(out, func(ctx context.Context) {
			for n := 0; ctx.Err() == nil; n++ {
				c.append(ctx, fmt.Sprintf("%d.%d", c.number, n))
				c.rest(ctx)
			}
		})
	}
	return out
}

// append runs a transaction that reads some lists, by key or by range, and may append to some of
// them.
func (c *client) append(ctx context.Context, element string) {
	keys := c.rng.Perm(appendKeys)[:1+c.rng.IntN(3)]
	writes := keys[:c.rng.IntN(len(keys)+1)]
	byRange := c.rng.IntN(3) == 0
	if len(writes) == 0 && c.rng.IntN(2) == 0 {
		op := &Op{Kind: kindView}
		c.do(ctx, op, func(ctx context.Context, db concurrency.Store) error {
			return db.View(ctx, func(tx *replkv.ReadTx) (err error) {
				op.Revision = tx.Revision()
				op.Read, err = readLists(tx, keys, byRange)
				return err
			})
		})
		return
	}
	op := &Op{Kind: kindUpdate}
	c.do(ctx, op, func(ctx context.Context, db concurrency.Store) (err error) {
		op.Revision, err = db.Update(ctx, func(tx *replkv.Tx) (err error) {
			if op.Read, err = readLists(tx, keys, byRange); err != nil { // reset each time, because the function may be rerun
				return err
			}
			op.Puts = map[string]string{}
			for _, k := range writes {
				key := listKey(k)
				op.Puts[key] = string(op.Read[key].Value) + " " + element
				if err := tx.Set(key, []byte(op.Puts[key])); err != nil {
					return err
				}
			}
			return nil
		})
		return err
	})
}

// reader contains the methods that ReadTx and Tx have in common.
type reader interface {
	Get(key string) (replkv.Item, error)
	Scan(r replkv.Range, opts ...replkv.ScanOption) iter.Seq2[replkv.Item, error]
}

func readLists(tx reader, keys []int, byRange bool) (map[string]replkv.Item, error) {
	if byRange {
		for k := range appendKeys {
			keys = append(keys[:k:k], k)
		}
	}
	read := map[string]replkv.Item{}
	for _, k := range keys {
		read[listKey(k)] = replkv.Item{}
		if byRange {
			continue
		}
		item, err := tx.Get(listKey(k))
		if err != nil && !errors.Is(err, replkv.ErrNotFound) {
			return nil, err
		}
		read[listKey(k)] = item
	}
	if byRange {
		for item, err := range tx.Scan(replkv.Prefix("list/")) {
			if err != nil {
				return nil, err
			}
			read[item.Key] = item
		}
	}
	return read, nil
}

// check verifies that every committed change to a list appended an element to the list's previous
// content.
func (appends) check(r *Load) {
	if r.past == nil {
		return
	}
	for k := range appendKeys {
		key := listKey(k)
		for _, v := range r.past.keys[key] {
			value, now := string(v.item.Value), string(r.past.at(key, v.rev-1).Value)
			if before, _ := cutLast(value); before != now && r.past.known(key, v.rev-1) {
				r.fail("revision %d writes %q over %q", v.rev, value, now)
			}
		}
	}
}
