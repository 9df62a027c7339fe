package store

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"maps"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/collection"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

// EntryKind is the type of a log entry.
type EntryKind uint8

const (
	Command        EntryKind = iota // Data is a command envelope
	Configuration                   // Data is a configuration, which the store does not decode
	bootstrapEntry                  // like Configuration, but for a new cluster (see Bootstrap); never appears in a log
)

// Entry is a committed log entry. Data must not change until Apply returns.
type Entry struct {
	Index, Term uint64
	Kind        EntryKind
	Data        []byte
	Refs        []Ref // for a Configuration: the members in Data
}

// Result is the result of applying one entry.
type Result struct {
	// Skipped is true if the entry had already been applied, for example when raft replays its log
	// after a restart.
	Skipped bool
	// Batches contains the result of each batch in a command. The caller owns its byte slices.
	Batches []*command.BatchResult
}

// These limits on a single Pebble batch keep a burst of large entries from using too much memory.
// Entries beyond the limits go into the next batch, which has its own applied index. They need not grow with
// the state: at this size, the fixed cost of a batch is already negligible.
const (
	maxApplyBytes = 4 << 20
	maxApplyRows  = 4096
	// Ranges step over the deletions in the open batch, and no limit counts those of earlier entries.
	maxApplyDeletions = 128
)

// maxScratch is the largest scratch buffer that is kept after a large entry. Only an entry of a similar size
// has to allocate a larger one.
const maxScratch = 1 << 20

// maxNoSpace is how many operations in a batch may fail with errNoSpace. After that, operations that
// return data or read ranges are rejected without being tried, because finding out that an
// operation does not fit can take as long as running it. It is part of the format.
const maxNoSpace = 16

// errNoSpace means that an operation would exceed its batch's limits on work. The
// first operation in a batch never fails with this error.
var errNoSpace = errors.New("no space left in the batch")

// Apply applies committed entries in index order. It skips entries at or below the applied index.
// Any error is fatal, unless it is the store's Refusal. Nothing after the last complete Pebble batch has
// been applied. Apply is deterministic. Its effects depend only on the entries and the state, not
// on the clock, randomness, map order, local options, or how entries are grouped.
func (s *Store) Apply(entries []Entry) ([]Result, error) { return s.ApplyUntil(entries, 0) }

// ApplyUntil is like Apply, but refuses all operations once the state has reached the revision until, even
// within an entry. The state then differs from that of the members, and is only good for reading and for
// Bootstrap. 0 means no limit.
func (s *Store) ApplyUntil(entries []Entry, until kv.Revision) ([]Result, error) {
	results := make([]Result, len(entries))
	err := s.change(func(a *applier, e *database) (err error) {
		a.until = until
		for i := range entries {
			if results[i], err = a.entry(&entries[i]); err != nil {
				return err
			}
			if a.hashesLeases || a.batchIsFull() {
				if err = a.commit(); err != nil {
					return err
				}
				a.begin(e)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

func (a *applier) batchIsFull() bool {
	rows := max(len(a.over.changes), len(a.leases.changed), len(a.leases.read))
	return a.batch.Len() > maxApplyBytes || rows > maxApplyRows || a.over.deleted > maxApplyDeletions
}

// Advance raises the applied index to (index, term). The log contains entries that the state
// machine never sees, such as raft's no-ops, and a snapshot must record that it covers them too.
func (s *Store) Advance(index, term uint64) error {
	return s.change(func(a *applier, _ *database) error {
		if a.st.Index < index {
			a.st.Index, a.st.Term = index, max(term, a.st.Term)
		}
		return nil
	})
}

// change calls fn with a new Pebble batch, and commits it. Any error stops the store, or makes it refuse
// the state.
func (s *Store) change(fn func(a *applier, e *database) error) error {
	s.apply.Lock()
	defer s.apply.Unlock()
	if err := cmp.Or(s.Err(), s.Refusal()); err != nil {
		return err
	}
	e, err := s.acquire()
	if err != nil {
		return err
	}
	defer e.Release()
	a := &s.apply.applier
	a.begin(e)
	if err = fn(a, e); err == nil {
		err = a.commit()
	}
	if err != nil {
		a.abandon()
		if s.survives(err) { // the applier is ahead of the engine
			e.halt.Store(new(fmt.Errorf("%w: %w", ErrHalted, err)))
			defer s.opts.OnDamage()
		}
		s.failed(e, err)
	}
	return err
}

// applier applies entries. It lives as long as the store, but between Pebble batches it keeps only
// buffers and the replicated tables. The open batch is the Pebble batch that has not been committed
// yet.
type applier struct {
	s        *Store
	st       State // includes the open batch
	limits   limits
	sessions sessions
	members  members
	leases   leases
	// openResults contains the results of session batches that are in the open Pebble batch.
	openResults map[resultID][]byte
	resultsPeak collection.Peak
	// membersChanged is true if the open batch has changed the members, which must then be published.
	membersChanged bool
	// hashesLeases is true if the open batch ends with an entry that contains a command.HashLeases.
	hashesLeases bool
	links        []link      // of the entries in the open batch
	until        kv.Revision // see ApplyUntil

	src    index.Source
	db     pebble.Reader // src.reader()
	eng    *database     // nil for read-only transactions
	index  *index.Index  // nil for read-only transactions
	batch  *pebble.Batch // nil for read-only transactions
	config []byte        // set by a configuration entry in the open batch
	over   overlay
	ops    []command.Op      // buffer for batchOps
	writer command.SessionID // of the batch that is being applied

	chain   hash.Hash
	scratch []byte   // encoded effects that have not been written to chain yet
	timed   struct { // the newest row in row.SpaceTime
		rev    kv.Revision
		millis uint64
	}
	// The fields below describe the entry being applied.
	before  work          // the value of done when the current batch began
	done    work          // the work done so far
	began   work          // the value of done when the current operation began
	uses    uint64        // how many times the entry has used a session
	at      uint64        // the entry's index
	entered kv.Revision   // the revision before the entry
	present command.Since // the running time; 0 if the entry does not tell it
	ranged  int           // how many live keys the entry has found in ranges; counted only by the rules of format 0
	member  string        // the member that owns the current batch's session
	reads   uint          // how many keys a read-only transaction has looked at
}

// adopt replaces the applier's state with one that has just been loaded.
func (a *applier) adopt(s *Store, st State, sess sessions, m members) {
	a.s, a.st, a.limits, a.sessions, a.members = s, st, s.opts.limits, sess, m
	if st.oldRules {
		a.limits = oldLimits
	}
	a.chain, a.openResults, a.ops = sha256.New(), make(map[resultID][]byte), make([]command.Op, index.PreloadKeys)
}

func (a *applier) begin(e *database) {
	a.db, a.index, a.config, a.links, a.hashesLeases = e.DB, e.index, nil, a.links[:0], false
	a.eng, a.src = e, e.index.Source()
	if a.st.oldRules {
		a.batch = e.DB.NewIndexedBatch() // see format0.Rules
	} else {
		a.batch = e.DB.NewBatch()
	}
	if cap(a.scratch) > maxScratch {
		a.scratch = nil
	}
	a.over.reset()
	a.leases.begin(e)
	a.openResults = collection.ClearMap(a.openResults, &a.resultsPeak)
}

// abandon discards the open batch after an error.
func (a *applier) abandon() {
	a.leases.reader.close()
	if a.batch != nil {
		a.batch.Close()
		a.batch = nil
	}
}

// commit writes the open batch and publishes its state to readers.
func (a *applier) commit() error {
	a.leases.reader.close()
	leases := a.leases.changedLeases()
	if a.st == *a.s.state.Load() && a.batch.Empty() && len(leases) == 0 {
		err := a.batch.Close()
		a.batch = nil
		return err
	}
	a.scratch = a.st.append(a.scratch[:0])
	err := errors.Join(a.writeLeases(leases), a.batch.Set(row.StateKey, a.scratch, nil))
	if err == nil && a.config != nil {
		err = a.batch.Set(row.ConfigKey, a.config, nil)
	}
	if err == nil {
		err = a.eng.Commit(a.batch)
		a.batch = nil
	}
	if err != nil {
		return fmt.Errorf("state: commit: %w", err)
	}
	if a.config != nil {
		a.s.mu.Lock()
		a.s.mu.config, a.s.mu.configIndex = a.config, a.st.ConfigIndex
		a.s.mu.Unlock()
	}
	changed := a.membersChanged
	if changed { // publish them before the state, so that a reader that sees the new index also sees the members
		published := maps.Clone(a.members)
		a.s.members.Store(&published)
		a.membersChanged = false
	}
	a.publishLeases(leases)
	a.eng.SetLeases(a.s.LeaseCount())
	a.eng.links.add(a.links...)
	if a.hashesLeases {
		a.s.beginLeaseHash(a.eng, a.st.Index)
	}
	st := a.st
	compacted := st.Compacted != a.s.state.Load().Compacted
	a.index.Publish(a.over.changes, st.position(), func() {
		a.eng.state = st
		a.s.state.Store(&st)
	})
	backlog := a.index.Backlog()
	if backlog >= index.BacklogDue || compacted {
		a.s.janitor.look()
	}
	if backlog == index.BacklogOver {
		if err := a.index.Write(); err != nil {
			return err
		}
	}
	if changed && a.s.observer.Members != nil {
		a.s.observer.Members()
	}
	return nil
}

func (a *applier) entry(e *Entry) (Result, error) {
	if e.Index <= a.st.Index {
		return Result{Skipped: true}, nil
	}
	var res Result
	a.chain.Reset()
	a.chain.Write(a.st.Chain[:])
	a.scratch = binary.AppendUvarint(binary.AppendUvarint(a.scratch[:0], e.Index), e.Term)
	a.at, a.entered, a.uses, a.ranged, a.done = e.Index, a.st.Revision, 0, 0, work{}
	var err error
	switch e.Kind {
	case Configuration, bootstrapEntry:
		a.config = append([]byte{}, e.Data...)
		a.st.ConfigIndex = e.Index
		a.scratch = append(a.scratch, e.Data...)
		if e.Kind == bootstrapEntry {
			err = a.bootstrap(e)
		} else {
			err = a.configure(e.Index, e.Refs)
		}
	case Command:
		res.Batches, err = a.command(e)
	default:
		err = fmt.Errorf("%w: unknown entry kind %d", kv.ErrFormatTooNew, e.Kind)
	}
	if err != nil {
		return Result{}, fmt.Errorf("apply entry %d of term %d: %w", e.Index, e.Term, err)
	}
	a.chain.Write(a.scratch)
	a.chain.Sum(a.st.Chain[:0])
	a.st.Index, a.st.Term = e.Index, e.Term
	a.links = a.st.links(a.links)
	return res, nil
}

func (a *applier) command(e *Entry) ([]*command.BatchResult, error) {
	env, err := command.DecodeEnvelope(e.Data)
	if err != nil {
		return nil, badEntry{err}
	}
	if env.Group != 0 {
		return nil, fmt.Errorf("%w: unknown raft group %d", kv.ErrFormatTooNew, env.Group)
	}
	if env.EndsFormat0 {
		if err := a.endOldRules(); err != nil {
			return nil, err
		}
	}
	staged := len(a.over.changes)
	if err := a.noteTime(env.TimeMillis); err != nil {
		return nil, err
	}
	a.st.TimeMillis = max(a.st.TimeMillis, env.TimeMillis)
	known := a.st.named() && a.st.CommandTerm == e.Term
	a.resume(&env)
	a.advanceClock(&env, e.Term)
	a.st.CommandTerm = e.Term
	if err := a.expireSessions(); err != nil {
		return nil, err
	}
	out := make([]*command.BatchResult, len(env.Batches))
	for i, raw := range env.Batches {
		b, err := command.DecodeBatch(raw)
		if err != nil {
			return nil, badEntry{err}
		}
		if out[i], err = a.sessionBatch(&b); err != nil {
			return nil, err
		}
	}
	if a.st.oldRules {
		return out, a.noteOldEntry(a.over.changes[staged:])
	}
	if a.st.named() && !known {
		return out, a.noteTerm(e)
	}
	return out, nil
}

// batchOps applies the operations in a batch whose session has already been checked.
func (a *applier) batchOps(b *command.Batch) (*command.BatchResult, error) {
	res := &command.BatchResult{Status: command.Applied, Ops: make([]command.OpResult, b.Len())}
	noSpace, opFailed := 0, false
	err := b.OpsAhead(a.ops, a.index.Preload, func(i int, op *command.Op) error {
		var r command.OpResult
		var err error
		if noSpace < maxNoSpace || !op.Returns() {
			a.writer = b.Session
			r, err = a.op(op, b.Session != command.NoSession)
		} else {
			err = errNoSpace
		}
		if err == errNoSpace { // errNoSpace is never wrapped or joined with another error
			noSpace++
			r, err = command.OpResult{Status: command.NoSpace}, nil
		}
		a.done.bytes += len(r.Response) + r.PrevBytes()
		r.Revision = uint64(a.st.Revision)
		res.Ops[i], opFailed = r, err != nil
		return err
	})
	if err != nil && !opFailed {
		err = badEntry{err}
	}
	return res, err
}

// returns checks whether the batch has space for another n response bytes, and returns errNoSpace if
// not. An operation must call it before it changes anything.
func (a *applier) returns(n int) error {
	if returned := a.done.bytes - a.before.bytes; returned > 0 && returned+n > a.limits.batch.bytes {
		return errNoSpace
	}
	return nil
}

// yieldEvery is how many keys a read-only transaction looks at before it yields to other
// goroutines. If it never yielded, it could run for up to 10 ms at a time while the goroutines that
// handle writes wait for a CPU.
const yieldEvery = 256

// looked is called for each operation and for each row that an operation reads. It counts these
// calls for Store.Progress. In a read-only transaction, it instead yields after every yieldEvery
// calls.
func (a *applier) looked() {
	if a.batch != nil {
		a.s.looks.Add(1)
	} else if a.reads++; a.reads%yieldEvery == 0 {
		busy.Yield()
	}
}

// looksAt counts another n keys that the operation looks at. It returns errNoSpace if the batch
// exceeds its limit, unless this is the first operation to look at any keys.
func (a *applier) looksAt(n int) error {
	a.done.keys += n
	if a.began.keys > a.before.keys && a.done.keys-a.before.keys > a.limits.batch.keys {
		return errNoSpace
	}
	return nil
}

// limitsReads reports whether work.read is counted and limited.
func (a *applier) limitsReads() bool { return a.st.Format() >= command.Format4 && !a.st.oldRules }

// mayRead returns errNoSpace if the earlier operations in the batch have reached its limit on
// reads. The size of a value is unknown until it has been read, so the operation that reaches the
// limit may finish.
func (a *applier) mayRead() error {
	if a.limitsReads() && a.began.read-a.before.read >= a.limits.batch.read {
		return errNoSpace
	}
	return nil
}

// hasRead counts another n bytes that the operation has read.
func (a *applier) hasRead(n int) {
	if a.limitsReads() {
		a.done.read += n
	}
}

// crowded reports whether the earlier batches in the entry have reached a limit for one batch.
func (a *applier) crowded() bool {
	done, limit := &a.before, &a.limits.batch
	return done.keys >= limit.keys || done.bytes >= limit.bytes || a.limitsReads() && done.read >= limit.read
}

var errNeedsSession = errors.New("operation requires a session")

func (a *applier) op(op *command.Op, inSession bool) (command.OpResult, error) {
	var res command.OpResult
	var err error
	a.looked()
	a.began = a.done
	switch op.Kind {
	case command.Set, command.Add, command.Delete, command.DeleteRange, command.Txn, command.Grant, command.Recreate, command.Revoke:
		if !inSession && op.Term == 0 {
			return res, badEntry{fmt.Errorf("%w: %w: %v", kv.ErrCorrupt, errNeedsSession, op.Kind)}
		}
	case command.OpenSession, command.Admit, command.Raise, command.Spare, command.Name, command.Bar:
		if inSession { // the operation could end the session that its own batch uses
			res.Status = command.Invalid
			return res, nil
		}
	}
	if op.Needs() > a.st.Format() || a.until != 0 && a.st.Revision >= a.until {
		res.Status = command.Invalid
		return res, nil
	}
	switch op.Kind {
	case command.Set:
		res, err = a.set(op)
	case command.Add:
		res, err = a.add(op)
	case command.Delete:
		res, err = a.delete(op)
	case command.DeleteRange:
		res, err = a.deleteRange(op)
	case command.Txn:
		res, err = a.txn(op)
	case command.Grant, command.Recreate:
		res.Status, err = a.grant(op)
	case command.Revoke:
		res, err = a.revoke(op)
	case command.Renew:
		res.Status, err = a.renew(op)
	case command.Extend:
		res, err = a.extend(op)
	case command.Expire:
		res, err = a.expire(op)
	case command.Epoch:
		res.Status = command.OK // its only effect is on CommandTerm
		a.hashesLeases = a.hashesLeases || op.HashesLeases()
	case command.OpenSession:
		res.Status, err = a.openSession(op)
	case command.Admit:
		res.Status, err = a.admit(op)
	case command.Compact:
		res.Status, err = a.compact(op)
	case command.Spare:
		res.Status, err = a.spare(op)
	case command.Raise:
		res.Status, err = a.raise(op)
	case command.Name:
		res.Status = a.name(op)
	case command.Bar:
		res.Status, err = a.bar(op)
	default:
		err = fmt.Errorf("%w: unknown operation %v", kv.ErrFormatTooNew, op.Kind)
	}
	return res, err
}
