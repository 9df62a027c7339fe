package kv

import (
	"fmt"
	"time"
)

// Each method has its own option type, so that passing an option to a method that cannot use it
// does not compile. Options that apply to several methods implement several of these interfaces.

// GetOption is an option for Get.
type GetOption interface{ ApplyGet(*ReadOptions) }

// ScanOption is an option for Scan.
type ScanOption interface{ ApplyScan(*ScanOptions) }

// ReadOption is an option for any read.
type ReadOption interface {
	GetOption
	ScanOption
}

// SetOption is an option for Set. Add accepts some of them; see Adder.
type SetOption interface{ ApplySet(*SetOptions) }

// DeleteOption is an option for Delete and DeleteRange.
type DeleteOption interface{ ApplyDelete(*DeleteOptions) }

// WriteCondition is an option for Set and Delete.
type WriteCondition interface {
	SetOption
	DeleteOption
}

// Pass the structs below on whole. Where they must become a request or a command, the tests in
// optionpaths_test.go notice a field that is left out.

// ReadOptions holds the combined options of a Get. It is exported for implementations of KV.
type ReadOptions struct {
	Local    bool     // read this member's own state without waiting
	AtLeast  Revision // if > 0: wait until this member has applied it, then read locally
	Revision Revision // if > 0: read at this revision
	// If MaxStaleness > 0, the read may use this member's own state if that state is no older than
	// MaxStaleness.
	MaxStaleness time.Duration
}

// ScanOptions holds the combined options of a Scan.
type ScanOptions struct {
	ReadOptions
	Limit    int // 0 means all items
	Reverse  bool
	KeysOnly bool
	ReadAt   *Revision // if not nil, is set to the revision that the Scan reads
}

func scanOptions(opts []ScanOption) (o ScanOptions) {
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	return o
}

// SetOptions holds the combined options of a Set.
type SetOptions struct {
	Conditional bool
	IfRevision  Revision      // only if Conditional; 0 means that the key must not exist
	Lease       LeaseID       // 0 means none
	KeepLease   bool          // an existing key keeps its lease
	TTL         time.Duration // see the option TTL; 0 means none
	Prev        *Item         // if not nil, is set to the item that the Set replaces
}

func setOptions(opts []SetOption) (o SetOptions) {
	for _, opt := range opts {
		opt.ApplySet(&o)
	}
	return o
}

// Validate returns an ErrInvalidArgument if the options are invalid.
func (o *SetOptions) Validate() error {
	if o.IfRevision < 0 {
		return fmt.Errorf("%w: revision %d is negative", ErrInvalidArgument, o.IfRevision)
	}
	return validateAttach(o.Lease, o.TTL)
}

// SetPrev sets *Prev to the item that a Set replaced. items contains only that item, or nothing if
// the key did not exist. SetPrev is exported for implementations of KV.
func (o *SetOptions) SetPrev(items []Item) {
	if o.Prev == nil {
		return
	}
	*o.Prev = Item{}
	for _, it := range items {
		*o.Prev = it
	}
}

// DeleteOptions holds the combined options of a Delete or DeleteRange. It is exported for
// implementations of KV.
type DeleteOptions struct {
	Conditional bool
	IfRevision  Revision
	ReturnPrev  bool
}

type readOption func(*ReadOptions)

func (o readOption) ApplyGet(g *ReadOptions)  { o(g) }
func (o readOption) ApplyScan(s *ScanOptions) { o(&s.ReadOptions) }

type scanOption func(*ScanOptions)

func (o scanOption) ApplyScan(s *ScanOptions) { o(s) }

type setOption func(*SetOptions)

func (o setOption) ApplySet(s *SetOptions) { o(s) }

type deleteOption func(*DeleteOptions)

func (o deleteOption) ApplyDelete(d *DeleteOptions) { o(d) }

type ifRevision Revision

func (r ifRevision) ApplySet(s *SetOptions) { s.Conditional, s.IfRevision = true, Revision(r) }

func (r ifRevision) ApplyDelete(d *DeleteOptions) { d.Conditional, d.IfRevision = true, Revision(r) }

// Local reads this member's own state. This is fast and needs no quorum, but the result may be
// stale. After a crash, it may even lack writes from the last second before the crash.
func Local() ReadOption { return readOption(func(o *ReadOptions) { o.Local = true }) }

// AtLeast waits until this member has applied revision r and then reads locally. Pass the revision
// of an earlier write to read your own writes on any member. Local or MaxStaleness applies after that wait.
func AtLeast(r Revision) ReadOption { return readOption(func(o *ReadOptions) { o.AtLeast = r }) }

// MaxStaleness allows a read of this member's own state if that state includes everything
// acknowledged more than d ago. Otherwise the read is linearizable. It cannot be combined with Local.
func MaxStaleness(d time.Duration) ReadOption {
	return readOption(func(o *ReadOptions) { o.MaxStaleness = d })
}

// AtRevision reads the state at revision r. The read fails with ErrCompacted if r has been
// compacted, and with ErrFutureRevision if r does not exist yet.
func AtRevision(r Revision) ReadOption { return readOption(func(o *ReadOptions) { o.Revision = r }) }

// Limit stops a Scan after n items. Limit(0), the default, means no limit.
func Limit(n int) ScanOption { return scanOption(func(o *ScanOptions) { o.Limit = n }) }

// Reverse scans from the last key to the first.
func Reverse() ScanOption { return scanOption(func(o *ScanOptions) { o.Reverse = true }) }

// KeysOnly leaves Item.Value nil.
func KeysOnly() ScanOption { return scanOption(func(o *ScanOptions) { o.KeysOnly = true }) }

// ReadAt sets *rev to the revision that a Scan reads, before the Scan yields the first item. To
// continue after a Limit, scan r.After(lastKey) with AtRevision(*rev).
func ReadAt(rev *Revision) ScanOption { return scanOption(func(o *ScanOptions) { o.ReadAt = rev }) }

// IfRevision makes a Set or Delete fail with ErrConflict unless the key's ModRevision is r.
// IfRevision(0) requires that the key does not exist. DeleteRange does not accept IfRevision and
// returns ErrInvalidArgument.
func IfRevision(r Revision) WriteCondition { return ifRevision(r) }

// IfAbsent makes a Set fail with ErrConflict if the key exists.
func IfAbsent() SetOption { return ifRevision(0) }

// ReturnPrevTo sets *item to the item that a Set replaces. If the key did not exist, item.Key is
// empty. If the old item is too large to keep for a retry, the Set may succeed and still return
// ErrResultDropped.
func ReturnPrevTo(item *Item) SetOption { return setOption(func(o *SetOptions) { o.Prev = item }) }

// ReturnPrev returns the deleted items in DeleteResult.Prev. If they are too large, either alone or
// together with those of concurrent deletions, the items are deleted but not returned, and the
// error is ErrResultDropped.
func ReturnPrev() DeleteOption { return deleteOption(func(o *DeleteOptions) { o.ReturnPrev = true }) }
