package replkv

import (
	"cmp"
	"context"

	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/kv"
)

var _ Adder = (*DB)(nil)

// Add adds delta to the number stored under key, and returns the sum. A key that does not exist
// counts as 0. The options TTL and WithLease apply only if Add creates the key. See [kv.Adder].
func (db *DB) Add(ctx context.Context, key string, delta int64, opts ...SetOption) (int64, error) {
	var o kv.SetOptions
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	op, err := db.addOp(key, delta, &o)
	if err != nil {
		return 0, db.wrap("Add", OutcomeNotDone, err)
	}
	res, err := db.write(ctx, "Add", &op)
	return res.Sum(), err
}

func (db *DB) addOp(key string, delta int64, o *kv.SetOptions) (command.Op, error) {
	return command.Op{Kind: command.Add, Key: []byte(key), Delta: delta, Lease: uint64(o.Lease), TTL: command.Millis(o.TTL)},
		cmp.Or(db.checkPut(key, nil), o.ValidateAdd())
}
