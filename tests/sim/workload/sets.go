package workload

import (
	"context"
	"fmt"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

// sets creates and scans keys, but never overwrites them. Several clients may try to create the
// same key. Occasionally, all keys are deleted.
type sets struct{}

const (
	setClients = 3
	setPrefix  = "set/"
)

func (sets) begin(context.Context, *Load) error { return nil }
func (sets) check(*Load)                        {}

func (sets) clients(r *Load) (out []func(context.Context)) {
	for range setClients {
		c := r.newCaller()
		out = append(out, func(ctx context.Context) {
			for n := 0; ctx.Err() == nil; n++ {
				c.set(ctx, n)
				c.rest(ctx)
			}
		})
	}
	return out
}

// settle scans the remaining keys on every member.
func (sets) settle(ctx context.Context, r *Load) {
	c := r.newCaller()
	for i := range r.cfg.Cluster.Len() {
		c.member = i
		c.scan(ctx)
	}
}

func (c *client) set(ctx context.Context, n int) {
	switch k := c.rng.IntN(30); {
	case k < 10:
		c.create(ctx, fmt.Sprintf("%s%d/%d", setPrefix, c.number, n), n)
	case k < 18: // another client may try to create the same key
		c.create(ctx, fmt.Sprintf("%sshared/%d", setPrefix, c.rng.IntN(20)), n)
	case k < 29:
		c.scan(ctx)
	default:
		op := &Op{Kind: "delete range", Under: setPrefix}
		c.do(ctx, op, func(ctx context.Context, db concurrency.Store) error {
			res, err := db.DeleteRange(ctx, replkv.Prefix(setPrefix), replkv.ReturnPrev())
			op.Deleted, op.Revision = res.Deleted, res.Revision
			for _, it := range res.Prev {
				op.Dels = append(op.Dels, it.Key)
			}
			if err == nil && res.Deleted == 0 { // there were no keys to delete
				op.Prefix, op.Read = setPrefix, map[string]replkv.Item{}
			}
			return err
		})
	}
}

func (c *client) create(ctx context.Context, key string, n int) {
	op := &Op{Kind: "create", Key: key, Puts: map[string]string{key: fmt.Sprintf("%d.%d", c.number, n)}, Conditional: true}
	c.do(ctx, op, func(ctx context.Context, db concurrency.Store) (err error) {
		op.Revision, err = db.Set(ctx, key, []byte(op.Puts[key]), replkv.IfAbsent())
		return err
	})
}

// scan reads the whole set at one revision, forwards or backwards.
func (c *client) scan(ctx context.Context) {
	op := &Op{Kind: kindScan, Prefix: setPrefix}
	var opts []replkv.ScanOption
	reverse := c.rng.IntN(3) == 0
	if reverse {
		opts = append(opts, replkv.Reverse())
	}
	c.do(ctx, op, func(ctx context.Context, db concurrency.Store) error {
		op.Read = map[string]replkv.Item{}
		last := ""
		for item, err := range db.Scan(ctx, replkv.Prefix(setPrefix), opts...) {
			if err != nil {
				return err
			}
			if last != "" && (item.Key > last) == reverse {
				c.r.fail("a scan yields %s after %s: %v", item.Key, last, op)
			}
			op.Read[item.Key], last = item, item.Key
		}
		return nil
	})
}
