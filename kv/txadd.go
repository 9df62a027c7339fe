package kv

import (
	"fmt"
	"strconv"
)

// This file has the counters of an Update.

// Add adds delta to the number stored under key, and returns the sum. Use it to take the next ID in
// the transaction that needs it. It has the rules of Adder.Add, but it reads the key. So unlike
// with Adder.Add, concurrent Updates conflict, and run again. If you do not need the sum, use
// Increment.
func (t *Tx) Add(key string, delta int64, opts ...SetOption) (int64, error) {
	o := setOptions(opts)
	if err := o.ValidateAdd(); err != nil {
		return 0, txError(err)
	}
	item, sum, err := addTo(t.Get, key, delta)
	if err != nil {
		return 0, err
	}
	if item.Key != "" {
		opts = []SetOption{KeepLease()}
	}
	return sum, t.Set(key, strconv.AppendInt(nil, sum, 10), opts...)
}

// Increment adds delta to the number stored under key when the transaction commits. It has the rules
// and options of Adder.Add. It does not read the key, so concurrent Updates do not conflict over it.
// If the stored value is no number or the sum is too large, Update returns ErrNotInteger or
// ErrOverflow with the key, and has no effect.
//
// Several Increments of a key add up, and a later Set or Delete replaces them. After a Set or Delete,
// Increment changes the pending value, and returns those errors itself.
//
// If the transaction reads the key later, for example with Get, Add, KeepLease or a Scan that reaches
// it, the Increment acts like Tx.Add: the read sees the sum, and the Update can conflict.
func (t *Tx) Increment(key string, delta int64, opts ...SetOption) error {
	o := setOptions(opts)
	w, written := t.writes.byKey[t.prefix+key]
	if !written {
		w = txWrite{
			increment: true,
			lease:     o.Lease,
			ttl:       o.TTL,
		}
	}
	// Add reports invalid options, and changes a pending Set or Delete without a read. If the deltas
	// overflow, only the stored number shows whether the sum does.
	if o.ValidateAdd() != nil || !w.increment || overflows(w.delta, delta) {
		_, err := t.Add(key, delta, opts...)
		return err
	}
	w.delta += delta
	return t.write(key, w)
}

// resolve returns w with the value, lease and ttl that its key will have. For an increment, it reads the key.
// The increment stays among the writes. It has the same result there, because the commit then requires
// that the key is unchanged.
func (t *ReadTx) resolve(key string, w txWrite) (txWrite, error) {
	if !w.increment {
		return w, nil
	}
	item, sum, err := addTo(t.getStored, key, w.delta)
	if item.Key != "" {
		w.lease = item.Lease
		w.ttl = 0
	}
	w.value = strconv.AppendInt(nil, sum, 10)
	return w, err
}

// addTo reads a key with get, and returns the sum of its number and delta. If the key does not exist, item is
// the zero Item, and counts as 0.
func addTo(get func(string) (Item, error), key string, delta int64) (Item, int64, error) {
	item, err := optional(get(key))
	n, _ := strconv.ParseInt(string(item.Value), 10, 64)
	if item.Key != "" && strconv.FormatInt(n, 10) != string(item.Value) { // also if ParseInt has failed
		err = fmt.Errorf("key %.100q: %w", key, ErrNotInteger)
	} else if overflows(n, delta) {
		err = fmt.Errorf("key %.100q: %w", key, ErrOverflow)
	}
	return item, n + delta, txError(err)
}

func overflows(n, delta int64) bool { return (n+delta < n) != (delta < 0) }
