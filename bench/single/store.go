// Package single compares one replkv store with other embedded stores. Every commit is durable, and
// every read returns copies that belong to the caller. Each phase of each store runs in a process
// of its own, and the stores take turns.
//
//	go -C bench run . single
//	go -C bench run . single -systems replkv,old=/src/old -keys 100000
package single

import (
	"fmt"
	"iter"
	"math/rand/v2"
)

// Open opens the store in an existing directory, or creates it.
type Open func(dir string) (Store, error)

// Visit receives a key and its value.
type Visit func(key string, value []byte)

// A Store is one of the compared systems. A value is nil if its key does not exist. Get, View
// and Scan must be safe for concurrent use.
type Store interface {
	Set(key string, value []byte) error
	// Load writes many keys, and then brings the store into the state that it would reach over
	// time.
	Load(items iter.Seq2[string, []byte]) error
	Get(key string) ([]byte, error)
	// View reads the keys in one transaction.
	View(keys []string, visit Visit) error
	// Scan reads n keys, beginning with from.
	Scan(from string, n int, visit Visit) error
	Close() error
}

// keyOf returns a key of 16 bytes. The keys sort like their numbers.
func keyOf(number int) string {
	key := []byte("user/00000000000")
	for at := len(key) - 1; number > 0; at, number = at-1, number/10 {
		key[at] += byte(number % 10)
	}
	return string(key)
}

const recordPrefix = `{"key":"`

// recordOf returns about 170 bytes of JSON that name the key.
func recordOf(number int) []byte {
	cities := []string{"Accra", "Bergen", "Cusco", "Dhaka", "Evora", "Fukuoka", "Graz", "Hobart"}
	r := rand.New(rand.NewPCG(uint64(number), 0))
	return fmt.Appendf(nil, recordPrefix+`%s","login":"user%d@example.org","city":"%s","session":"%016x","registered":%d,"orders":%d,"newsletter":%t}`,
		keyOf(number), r.IntN(1e6), cities[r.IntN(len(cities))], r.Uint64(), 1.7e9+r.IntN(1e8), r.IntN(500), r.IntN(2) == 0)
}

// belongs reports whether value is the record of key.
func belongs(key string, value []byte) bool {
	end := len(recordPrefix) + len(key)
	return len(value) > end && string(value[len(recordPrefix):end]) == key
}
