// Package reader is the side of the group reads that runs in a system's process. It opens one
// store, executes the group's requests, checks their results, and answers with what they have cost.
package reader

import "context"

// Config says which store to open.
type Config struct {
	Dir        string
	CacheBytes int64
	Data       Data
}

// Open opens the store in c.Dir, or creates it.
type Open func(ctx context.Context, c Config) (Store, error)

// A Store is a single member. The caller owns the keys and values that it reads.
type Store interface {
	// Load writes all keys, in the order of their numbers.
	Load(ctx context.Context, d Data) error
	Get(ctx context.Context, key string) ([]byte, error)
	// Range executes Scan, Reverse, Keys or Count for the keys from from up to to, and returns
	// their number. It calls visit with each value, if op reads values.
	Range(ctx context.Context, op Op, from, to string, visit func(value []byte)) (int, error)
	Close() error
}

// A Compacter is a Store whose layout changes once its history is compacted.
type Compacter interface {
	// Compact discards all history.
	Compact(ctx context.Context) error
}

// Op is what a Request asks for.
type Op string

// The operations.
const (
	Get     Op = "get"
	Scan    Op = "scan"
	Reverse Op = "reverse" // a Scan from the end
	Keys    Op = "keys"    // a Scan without values
	Count   Op = "count"

	Load    Op = "load"
	Compact Op = "compact"
	Total   Op = "total" // does nothing, and is answered with the cost since the process started
)

// ScansValues reports whether op reads the values of a range.
func (op Op) ScansValues() bool { return op == Scan || op == Reverse }
