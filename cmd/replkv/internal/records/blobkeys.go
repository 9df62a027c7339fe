package records

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/replkv/replkv/internal/base/sealed"
)

// This file knows the stored format of package blob, which docs/internals/format.md describes.

const (
	endLength      = 16      // the hex digits that end the key of a chunk
	tailBytes      = 4 << 10 // each chunk is larger
	cipherOverhead = 57      // an encrypted chunk is this much longer than its content
)

var (
	// partKey matches what follows the bucket's prefix in the key of a chunk or of an upload. The
	// blob's ID is in the first group for a chunk, and in the second group for an upload.
	partKey = regexp.MustCompile(`(?:c/([A-Z2-7]{26})/[0-9a-f]{16}|u/([A-Z2-7]{26})(?:/alive)?)$`)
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
	lastEnd   int64 // the offset after the last chunk
}

func parseHead(value []byte) (h head) {
	if m := headLine.FindSubmatch(value); m != nil && json.Unmarshal(m[0], &h) == nil {
		h.start = string(m[1])
		h.encrypted = sealed.Is(value[len(m[0]):]) // a Cipher also encrypts an empty tail
		h.lastEnd = h.Size - contentBytes(value[len(m[0]):])
	}
	return h
}

// contentBytes returns how many bytes of the blob a chunk or a tail has.
func contentBytes(value []byte) int64 {
	if sealed.Is(value) {
		return int64(len(value) - cipherOverhead)
	}
	return int64(len(value))
}

// splitPart returns the bucket's prefix and the blob's ID if key has the form of a chunk's or an upload's key.
// Otherwise the ID is empty. An application's own keys can have that form too.
func splitPart(key string) (bucket, id string) {
	m := partKey.FindStringSubmatch(key)
	if m == nil {
		return "", ""
	}
	return strings.TrimSuffix(key, m[0]), m[1] + m[2]
}

// isChunk reports whether a key and its value have the form of a chunk.
func isChunk(key string, value []byte) bool {
	if len(value) <= tailBytes {
		return false
	}
	m := partKey.FindStringSubmatch(key)
	return m != nil && m[1] != "" && parseHead(value).start == "" // a blob's name can have any form
}

// keyAt returns the key of a chunk that ends at offset.
func keyAt(folder string, offset int64) string { return fmt.Sprintf("%s%016x", folder, offset) }

// startOf returns the folder of a chunk, and the key that the previous chunk must have.
func startOf(key string, value []byte) (folder, start string) {
	folder = key[:len(key)-endLength]
	end, _ := strconv.ParseInt(key[len(folder):], 16, 64)
	return folder, keyAt(folder, end-contentBytes(value))
}
