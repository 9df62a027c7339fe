package cluster

import (
	"crypto/sha256"
	"math/rand/v2"
)

// ValueOf returns a value that depends only on its key. It is large enough for a value file, and
// does not compress.
func ValueOf(key string) []byte {
	value := make([]byte, 600)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(key))).Read(value) // never fails
	return value
}
