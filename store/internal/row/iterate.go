package row

import (
	"iter"

	"github.com/cockroachdb/pebble/v2"
)

// EachChange calls fn with the changes from revision first up to, but not including, next. Their
// values are valid only during the call.
func EachChange(r pebble.Reader, first, next uint64, fn func(*Change)) (err error) {
	for k, b := range All(r, NumberKey(SpaceChange, first), NumberKey(SpaceChange, next), &err) {
		rev, key, err := SplitNumberKey(k)
		if err != nil {
			return err
		}
		v, value, err := DecodeVersion(b, rev)
		if err != nil {
			return err
		}
		fn(&Change{Key: string(key), Version: v, Value: value})
	}
	return err
}

// All returns the rows from lower up to, but not including, upper. They are valid only until the
// next one. If an error occurs, All stores it in err and ends.
func All(r pebble.Reader, lower, upper []byte, err *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for k, it := range Keys(r, lower, upper, err) {
			var b []byte
			if b, *err = ReadValue(it); *err != nil || !yield(k, b) {
				return
			}
		}
	}
}

// Keys is like All, but the caller reads only the values that it needs, with ReadValue.
func Keys(r pebble.Reader, lower, upper []byte, err *error) iter.Seq2[[]byte, *pebble.Iterator] {
	return func(yield func([]byte, *pebble.Iterator) bool) {
		it, ierr := r.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
		if ierr != nil {
			*err = AsCorrupt(ierr)
			return
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			if !yield(it.Key(), it) {
				return
			}
		}
		*err = AsCorrupt(it.Error())
	}
}

// ReadValue returns the value of the iterator's row. It is valid until the iterator moves.
func ReadValue(it *pebble.Iterator) (b []byte, err error) {
	defer Unpanic(&err)
	b, err = it.ValueAndErr()
	return b, AsCorrupt(err)
}
