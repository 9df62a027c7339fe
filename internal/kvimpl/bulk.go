package kvimpl

import "github.com/replkv/replkv/kv"

// bulkKeys is the number of keys with a TTL above which a transaction loads them in bulk.
const bulkKeys = 64

// LoadsInBulk reports whether a valid transaction sets many keys with a TTL. While expiry is
// behind, members hold such a transaction back longer than other writes.
func LoadsInBulk(t *kv.Txn) bool { return keysWithTTL(t) > bulkKeys }

func keysWithTTL(t *kv.Txn) (n int) {
	for _, branch := range [...][]kv.Op{t.Then, t.Else} {
		for i := range branch {
			if op := &branch[i]; op.Kind == kv.OpTxn {
				n += keysWithTTL(op.Txn)
			} else if op.TTL > 0 {
				n++
			}
		}
	}
	return n
}
