package kv

import (
	"bytes"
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
	if item.Key != "" && m.reached == "" {
		if err := m.checkOwner(ctx, item); err != nil {
			return err
		}
	}
	m.moveTo(value, max(atLeast, item.ModRevision))
	return nil
}

// ownerKey records which table has created the progress key. The progress key itself cannot, because
// v0.11.0 refuses any other value there.
func (m *migration[T]) ownerKey() string { return m.progress + "\x00" }

// owner returns the value of ownerKey: the table's prefix and the progress key, without their common
// beginning. So the value is the same through any Sub that has both.
func (m *migration[T]) owner() []byte {
	table, progress := m.records.Prefix, m.progress
	for table != "" && progress != "" && table[0] == progress[0] {
		table, progress = table[1:], progress[1:]
	}
	return []byte(table + " for " + progress)
}

// checkOwner refuses the progress of another table. An owner that is older than the progress key
// belongs to one that has been deleted. The progress of v0.11.0 has no owner.
func (m *migration[T]) checkOwner(ctx context.Context, progress Item) error {
	owner, err := optional(m.records.Store.Get(ctx, m.ownerKey(), AtLeast(progress.ModRevision)))
	if owner.ModRevision < progress.CreateRevision || bytes.Equal(owner.Value, m.owner()) {
		return err
	}
	return invalid("the progress key %q belongs to another table; give the table %q a key of its own", m.progress, m.records.Prefix)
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
	if m.reached == "" {
		txn.Then = append(txn.Then, SetOp(m.ownerKey(), m.owner()))
	}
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
