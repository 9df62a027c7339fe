package kvimpl

import (
	"context"
	"errors"

	"github.com/replkv/replkv/kv"
)

func badSum(err error) bool {
	return errors.Is(err, kv.ErrNotInteger) || errors.Is(err, kv.ErrOverflow)
}

// nameCounter returns an error that names the key whose sum has failed txn. The log's result has no
// space for a key, so it repeats the additions on a snapshot, and commits nothing. It returns refusal
// if they all succeed there.
func (s Store) nameCounter(ctx context.Context, txn *kv.Txn, refusal error) error {
	var keys []string
	deltas := map[string]int64{}
	for _, op := range txn.Then {
		if key, _ := op.Range.Single(); op.Kind == kv.OpAdd {
			keys = append(keys, key)
			deltas[key] = op.Delta
		}
	}
	_, _, _, err := attempt(ctx, s, kv.TxLimits{}, 0, 0, nil, nil, func(tx *kv.Tx) error {
		_, err := tx.GetMany(keys...) // a client reads them in batches
		for i := 0; i < len(keys) && err == nil; i++ {
			_, err = tx.Add(keys[i], deltas[keys[i]])
		}
		return err
	})
	if badSum(err) {
		return err
	}
	return refusal
}
