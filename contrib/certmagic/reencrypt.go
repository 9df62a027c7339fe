package replkvcertmagic

import (
	"context"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// Reencrypt writes every file again with the first key of Cipher. Files keep their content and their time, and the servers
// can go on using them. It stops at a file that it cannot decrypt. If it fails, call it again.
func (s *Storage) Reencrypt(ctx context.Context) error {
	if s.Cipher == nil {
		return fmt.Errorf("%w: Reencrypt needs a Cipher", kv.ErrInvalidConfig)
	}
	for rest, more := kv.Prefix(files), true; more; {
		var item kv.Item
		_, err := s.store.Update(ctx, func(tx *kv.Tx) (err error) {
			item = kv.Item{}
			for item, err = range tx.Scan(rest, kv.Limit(1)) {
			}
			if err != nil || item.Key == "" {
				return err
			}
			value, err := s.Cipher.Decrypt(item.Value)
			if err != nil {
				return err
			}
			return tx.Set(item.Key, s.Cipher.Encrypt(value))
		})
		if err != nil {
			return failed("reencrypt", item.Key, err)
		}
		rest, more = rest.After(item.Key), item.Key != ""
	}
	return nil
}
