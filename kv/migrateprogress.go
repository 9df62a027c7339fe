package kv

import (
	"cmp"
	"context"
	"errors"
	"strings"
)

// These are the values of a progress key. Never change them: applications that have copied the
// earlier Migrate recipe store them too.
const (
	migratedAll  = "done"
	migratedUpTo = "after " // + the key of a record, without Prefix
)

// load reads the progress key at the revision atLeast, or at a later one. If atLeast is 0, the read
// has no option.
func (m *migration[T]) load(ctx context.Context, atLeast Revision) error {
	item, err := optional(m.records.Store.Get(ctx, m.progress, AtLeast(atLeast)))
	if err != nil {
		return err
	}
	value := string(item.Value)
	if item.Key != "" && value != migratedAll && !strings.HasPrefix(value, migratedUpTo) {
		return invalid("the progress key %q holds other data; choose a key that nothing else uses", m.progress)
	}
	m.moveTo(value, max(atLeast, item.ModRevision))
	return nil
}

func (m *migration[T]) moveTo(reached string, rev Revision) {
	m.seen = max(m.seen, rev)
	if reached != m.reached {
		clear(m.prepared)
	}
	m.reached = reached
	m.unmoved = ValueIs(m.progress, []byte(reached))
	if reached == "" {
		m.unmoved = Absent(m.progress)
	}
}

func (m *migration[T]) rest() Range {
	return All().After(strings.TrimPrefix(m.reached, migratedUpTo)).under(m.records.Prefix)
}

// commit runs txn, and moves the progress with it.
func (m *migration[T]) commit(ctx context.Context, txn Txn, reached string) (TxnResult, error) {
	txn.If = append(txn.If, m.unmoved)
	txn.Then = append(txn.Then, SetOp(m.progress, []byte(reached)))
	res, err := commitOrConflict(ctx, m.records.Store, txn)
	return res, m.advance(ctx, reached, res.Revision, err)
}

var errMoved = errors.New("another call has moved the progress")

// advance notes the progress after a commit that has succeeded or failed at rev. It turns a
// conflict with another call into errMoved.
func (m *migration[T]) advance(ctx context.Context, reached string, rev Revision, err error) error {
	if err == nil {
		m.committed = true
		m.moveTo(reached, rev)
	}
	if !errors.Is(err, ErrConflict) {
		return err
	}
	return cmp.Or(m.reload(ctx, rev), err)
}

// reload is like load, but returns errMoved if the progress has changed.
func (m *migration[T]) reload(ctx context.Context, atLeast Revision) error {
	before := m.reached
	if err := m.load(ctx, atLeast); err != nil || m.reached == before {
		return err
	}
	return errMoved
}
