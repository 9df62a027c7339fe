package records

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"

	"github.com/replkv/replkv/internal/base/sealed"
)

// This file knows the stored format of package blob, which docs/internals/format.md describes.

const (
	idLength       = 26
	endLength      = 16      // the hex digits that end the key of a chunk
	tailBytes      = 4 << 10 // each chunk is larger
	cipherOverhead = 57      // an encrypted chunk is this much longer than its content
)

var (
	// chunkKey matches what follows the bucket's prefix in the key of a chunk.
	chunkKey = regexp.MustCompile(`c/[A-Z2-7]{26}/[0-9a-f]{16}$`)
	// uploadKey is the same for the two keys of an upload.
	uploadKey = regexp.MustCompile(`u/[A-Z2-7]{26}(/alive)?$`)
	// headLine matches the first line of a head. Its group stays the same while the head refers to the
	// same folder of chunks, or to none.
	headLine = regexp.MustCompile(`^(\{"chunked":(?:false|true,"id":"[A-Z2-7]{26})).*\n`)
)

// head is the value that makes a blob visible. It is zero for any other value.
type head struct {
	ID     string
	Size   int64
	Chunks int64

	start     string // the group of headLine
	encrypted bool
}

func parseHead(value []byte) (h head) {
	if m := headLine.FindSubmatch(value); m != nil && json.Unmarshal(m[0], &h) == nil {
		h.start = string(m[1])
		h.encrypted = sealed.Is(value[len(m[0]):]) // a Cipher also encrypts an empty tail
	}
	return h
}

// isChunk also checks the size, because an application's own keys can have the form of a chunk's.
func isChunk(key string, value []byte) bool {
	return len(value) > tailBytes && chunkKey.MatchString(key)
}

// keyAt returns the key of a chunk that ends at offset.
func keyAt(folder string, offset int64) string { return fmt.Sprintf("%s%016x", folder, offset) }

// startOf returns the folder of a chunk, and a key that sorts between the previous chunk and this one.
func startOf(key string, value []byte) (folder, start string) {
	folder = key[:len(key)-endLength]
	end, _ := strconv.ParseInt(key[len(folder):], 16, 64)
	return folder, keyAt(folder, end-int64(len(value))+cipherOverhead+1)
}
