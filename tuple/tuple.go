// Package tuple encodes strings, integers and times so that the encodings sort as the values do.
// Concatenate them to make a composite key, or a value for an index:
//
//	key := tuple.String(customer) + tuple.Time(placed) + tuple.Int(number)
//
// Such keys sort by their first element, then by their second, and so on. No element is a prefix of
// another one, so kv.Prefix(tuple.String("ann")) selects the keys of "ann", but not those of
// "anna". Among elements of different types, strings come first, then integers, then times.
//
// The encodings are binary, and will never change. The idea comes from the tuple layer of
// FoundationDB, but the bytes are not compatible with it.
package tuple

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"strings"
	"time"
)

// The first byte of an element is its tag. The tag of an integer is tagZero plus the number of
// bytes that follow, or minus that number if the integer is negative.
const (
	tagString = 0x02
	tagZero   = 0x14
	tagTime   = 0x30

	// A string ends with endOfString, which sorts before every byte that the string could contain.
	endOfString = "\x00\x01"
	escapedZero = "\x00\xff"
)

// String encodes any sequence of bytes. Strings sort by their bytes, as they do in Go.
func String(s string) string {
	return string(rune(tagString)) + strings.ReplaceAll(s, "\x00", escapedZero) + endOfString
}

// Int encodes an integer. The encoding depends only on the number, and not on its type.
func Int[T ~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64](n T) string {
	magnitude := uint64(n)
	digits := uint64(n)
	sign := 1
	if n < 0 {
		magnitude, sign = -magnitude, -1
		digits = ^magnitude // so that a larger magnitude sorts first
	}
	size := (bits.Len64(magnitude) + 7) / 8
	var b [9]byte
	binary.BigEndian.PutUint64(b[1:], digits)
	b[8-size] = byte(tagZero + sign*size)
	return string(b[8-size:])
}

// Time encodes an instant to the nanosecond. It leaves out the time zone.
func Time(t time.Time) string {
	b := [13]byte{tagTime}
	binary.BigEndian.PutUint64(b[1:], uint64(t.Unix())^1<<63)
	binary.BigEndian.PutUint32(b[9:], uint32(t.Nanosecond()))
	return string(b[:])
}

// Decode returns the elements of key. Each is a string, an int64, or a time.Time in UTC. An integer
// that is too large for an int64 is a uint64.
func Decode(key string) ([]any, error) {
	var elements []any
	for rest := key; rest != ""; {
		element, encoded := first(rest)
		// Comparing with the encoding refuses everything that is cut off or not in its shortest
		// form.
		if encoded == "" || !strings.HasPrefix(rest, encoded) {
			return nil, fmt.Errorf("tuple: %.100q has no valid element at byte %d", key, len(key)-len(rest))
		}
		elements, rest = append(elements, element), rest[len(encoded):]
	}
	return elements, nil
}

// first reads the element that s seems to begin with, and encodes it again.
func first(s string) (element any, encoded string) {
	switch tag, body := int(s[0]), s[1:]; {
	case tag == tagString:
		text, _, _ := strings.Cut(body, endOfString)
		text = strings.ReplaceAll(text, escapedZero, "\x00")
		return text, String(text)
	case tag == tagTime && len(body) >= 12:
		t := time.Unix(int64(number(body[:8])^1<<63), int64(number(body[8:12]))).UTC()
		return t, Time(t)
	case tag >= tagZero && tag <= tagZero+min(8, len(body)):
		n := number(body[:tag-tagZero])
		if n > math.MaxInt64 {
			return n, Int(n)
		}
		return int64(n), Int(n)
	case tag < tagZero && tag >= tagZero-min(8, len(body)):
		size := tagZero - tag
		n := int64(number(body[:size]) - (1<<(8*size) - 1))
		return n, Int(n)
	}
	return nil, ""
}

func number(bigEndian string) (n uint64) {
	for i := range len(bigEndian) {
		n = n<<8 | uint64(bigEndian[i])
	}
	return n
}
