package reader

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
)

// MaxValue is the size of the largest value.
const MaxValue = 1 << 20

// Data describes the keys and values, which are the same in each process.
type Data struct {
	Keys        int
	Least, Most int // the sizes of the values
}

// An id stands for a key, and sorts like it. The ids of consecutive numbers lie far apart.
type id uint64

func idOf(number int) id { return id(number+1) * 0x9e3779b97f4a7c15 }

func (i id) key() string { return fmt.Sprintf("k/%016x", uint64(i)) }

// text resembles JSON. A fast compressor saves about a third of it.
var text = sync.OnceValue(func() (b []byte) {
	rng, states := rand.New(rand.NewPCG(3, 4)), []string{"active", "pending", "closed"}
	for len(b) < 2*MaxValue {
		b = fmt.Appendf(b, `{"id":"%016x","owner":"user-%d","state":"%s","updated":%d,"token":"%016x%016x"},`,
			rng.Uint64(), rng.IntN(1e6), states[rng.IntN(len(states))], 1.7e9+rng.IntN(1e8), rng.Uint64(), rng.Uint64())
	}
	return b
})

// Item returns the key with a number, and its value, which must not be modified.
func (d Data) Item(number int) (key string, value []byte) {
	i := idOf(number)
	return i.key(), d.value(i)
}

func (d Data) value(i id) []byte {
	hash := (i ^ i>>29) * 0xbf58476d1ce4e5b9
	at, size := hash>>44, d.Least+int(hash>>20&0xffffff)%(d.Most-d.Least+1)
	return text()[at:][:size]
}

// sorted returns all ids in the order of their keys.
func (d Data) sorted() []id {
	ids := make([]id, d.Keys)
	for n := range ids {
		ids[n] = idOf(n)
	}
	slices.Sort(ids)
	return ids
}
