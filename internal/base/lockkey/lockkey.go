// Package lockkey defines the keys of locks and elections. Package concurrency writes them. They say
// what a running process holds, so tables and the command must not treat them as data.
package lockkey

import (
	"fmt"
	"strings"
)

// Gate ends the second key that a session can have in a lock's queue.
const Gate = ".gate"

// Name returns what follows the lock's name and a slash in the key of a session with this lease.
func Name[Lease ~int64](lease Lease) string { return fmt.Sprintf("%016x", int64(lease)) }

// nameLength is the length of each result of Name.
const nameLength = 16

// Is reports whether a key that is attached to this lease has the form of a lock's key. The key may
// lack its beginning, as in a Sub.
func Is[Lease ~int64](key string, lease Lease) bool {
	if lease == 0 {
		return false
	}
	name := strings.TrimSuffix(key[strings.LastIndexByte(key, '/')+1:], Gate)
	return len(name) == nameLength && name == Name(lease)
}
