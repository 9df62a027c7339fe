package secret

import (
	"crypto/sha256"
	"strings"
)

// hashedToken begins a token that stands for the hash after it. No flag can contain it.
const hashedToken = "\x00replkv token hash\x00"

// TokenHash returns the hash of a token, which is all that directories and members know of it.
func TokenHash(token string) (t [16]byte) {
	if hash, ok := strings.CutPrefix(token, hashedToken); ok && len(hash) == len(t) {
		return [16]byte([]byte(hash))
	}
	sum := sha256.Sum256([]byte("replkv token v1\x00" + token))
	copy(t[:], sum[:])
	return t
}

// TokenFor returns a token with the given hash: the guess if it is right, and otherwise a
// substitute. The substitute opens the directories of the cluster and joins it, but cannot found
// the same cluster.
func TokenFor(hash [16]byte, guess string) string {
	if TokenHash(guess) == hash {
		return guess
	}
	return hashedToken + string(hash[:])
}
