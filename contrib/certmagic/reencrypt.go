package replkvcertmagic

import (
	"context"
	"fmt"

	"github.com/replkv/replkv/kv"
)

// Reencrypt encrypts every file with the first key of Cipher. Files keep their content and their
// time, and the servers can go on using them. If it cannot decrypt a file, it finishes the others,
// and returns an error. If it fails, call it again.
//
// It leaves out a file that is stored meanwhile, so all servers must have the same first key before
// you call it.
func (s *Storage) Reencrypt(ctx context.Context) error {
	if s.Cipher == nil {
		return fmt.Errorf("%w: Reencrypt needs a Cipher", kv.ErrInvalidConfig)
	}
	table := kv.Table[any]{Store: s.store, Prefix: files, Codec: s.Cipher.Codec(anyFile{})}
	if err := table.Reencrypt(ctx); err != nil {
		return failed("reencrypt", files, err)
	}
	return nil
}

// anyFile is a codec that accepts every value. Reencrypt never encodes one.
type anyFile struct{ kv.Codec }

func (anyFile) Unmarshal([]byte, any) error { return nil }
