package replkvcertmagic

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// Reencrypt writes every file again with the first key of Cipher. Files keep their content and
// their time, and the servers can go on using them. It stops at a file that it cannot decrypt. If
// it fails, call it again.
//
// It may leave out a file that is stored meanwhile, so all servers must have the same first key
// before you call it.
func (s *Storage) Reencrypt(ctx context.Context) error {
	if s.Cipher == nil {
		return fmt.Errorf("%w: Reencrypt needs a Cipher", kv.ErrInvalidConfig)
	}
	// A wrapper of the store could make Revision stale. The Txn names a key, because Authorize may
	// allow only calls below a prefix.
	now, err := s.store.Txn(ctx, kv.Txn{If: []kv.Compare{kv.Absent(files)}})
	if err != nil {
		return failed("reencrypt", files, err)
	}
	var keys []string
	for item, err := range s.store.Scan(ctx, kv.Prefix(files), kv.KeysOnly(), kv.AtLeast(now.Revision)) {
		if err != nil {
			return failed("reencrypt", files, err)
		}
		keys = append(keys, item.Key)
	}
	for _, key := range keys {
		if err := s.reencrypt(ctx, key); err != nil {
			return failed("reencrypt", key, err)
		}
	}
	return nil
}

// reencryptAttempts is how often Reencrypt tries a file before it leaves the file to the server
// that keeps storing it.
const reencryptAttempts = 3

func (s *Storage) reencrypt(ctx context.Context, key string) error {
	for range reencryptAttempts {
		res, err := s.store.Txn(ctx, kv.Txn{Then: []kv.Op{kv.GetOp(kv.Key(key))}}) // a Get could be stale
		if err != nil || len(res.Results[0].Items) == 0 {
			return err
		}
		item := res.Results[0].Items[0]
		value, err := s.Cipher.Decrypt(item.Value)
		if err != nil {
			return err
		}
		if _, err := s.store.Set(ctx, key, s.Cipher.Encrypt(value), kv.IfRevision(item.ModRevision)); !errors.Is(err, kv.ErrConflict) {
			return err
		}
	}
	return nil
}
