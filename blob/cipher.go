package blob

import (
	"cmp"

	"github.com/replkv/replkv/encrypt"
)

// plain is the Cipher of a bucket that has none. It wraps the rare chunk that looks encrypted, so
// that such a bucket can refuse chunks that really are.
var plain, _ = encrypt.New("plain")

// seal returns the stored form of a chunk or a tail, which may be data itself.
func (b Bucket) seal(data []byte) []byte {
	if b.Cipher == nil && !encrypt.IsEncrypted(data) {
		return data // Encrypt would copy it
	}
	return cmp.Or(b.Cipher, plain).Encrypt(data)
}

// unseal reverses seal. Its result may be data itself.
func (b Bucket) unseal(data []byte) ([]byte, error) {
	if b.Cipher == nil && !encrypt.IsEncrypted(data) {
		return data, nil // Decrypt would copy it
	}
	return cmp.Or(b.Cipher, plain).Decrypt(data)
}
