package replkvcertmagic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// certmagic saves an order in three calls: SITE.key, SITE.crt and SITE.json. A new key beside an
// old certificate would keep every server from starting. So under the site's lock, the first two
// are held back, and all three are written in one transaction.

// lastTry is the time for saving an order whose context has ended, as in a reload.
const lastTry = 2 * time.Second

// draft has the values of files, by name. A nil value stands for a deletion, which is that of a
// directory if the name ends with a slash.
type draft map[string][]byte

func (d draft) ops() (ops []kv.Op) {
	for _, name := range slices.Sorted(maps.Keys(d)) {
		switch {
		case d[name] != nil:
			ops = append(ops, kv.SetOp(files+name, d[name]))
		case strings.HasSuffix(name, "/"):
			ops = append(ops, kv.DeleteOp(kv.Prefix(files+name)))
		default:
			ops = append(ops, kv.DeleteOp(kv.Key(files+name)))
		}
	}
	return ops
}

// sibling returns the name of the file that differs from name only in its extension.
func sibling(name, ext string) string { return strings.TrimSuffix(name, path.Ext(name)) + ext }

// collect returns the files to write for a call of Store. That is none if the file is held back.
func (l *locks) collect(name string, value []byte) draft {
	l.mu.Lock()
	defer l.mu.Unlock()
	orphan := l.orphans[sibling(name, ".key")]
	delete(l.orphans, sibling(name, ".key"))
	switch entry, ext := l.ofSite(name), path.Ext(name); {
	case orphan != nil && ext == ".crt":
		return draft{name: value, sibling(name, ".key"): orphan}
	case entry == nil:
	case ext == ".key" && len(entry.draft) == 0:
		entry.draft, entry.unsaved = draft{name: value}, nil
		return nil
	case ext == ".crt" && entry.draft[sibling(name, ".key")] != nil:
		entry.draft[name] = value
		return nil
	case ext == ".json" && entry.draft[sibling(name, ".crt")] != nil:
		whole := entry.draft
		entry.draft, whole[name] = nil, value
		return whole
	case entry.draft[name] != nil:
		entry.draft[name] = value
		return nil
	}
	return draft{name: value}
}

// save writes a whole order.
func (s *Storage) save(ctx context.Context, name string, order draft) error {
	err := s.write(ctx, name, nil, order)
	if err != nil && ctx.Err() != nil { // the authority has issued the certificate, and limits how many it issues
		brief, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastTry)
		defer cancel()
		err = s.write(brief, name, nil, order)
	}
	if err != nil {
		s.locks.mu.Lock()
		defer s.locks.mu.Unlock()
		if entry := s.locks.ofSite(name); entry != nil {
			entry.unsaved = order
			if temporary(err) || ctx.Err() != nil {
				s.issued.Store(path.Dir(name), &issuedOrder{maps.Clone(order), s.pairUntouched(name, max(entry.minRevision-1, 1))})
			}
		}
	}
	return err
}

// issuedOrder is an order that an outage has kept from being saved. The authority limits how many
// certificates it issues.
type issuedOrder struct {
	files draft
	// untouched holds if neither the key nor the certificate was written or deleted since the
	// order's lock was taken. Otherwise, the order may have been replaced or revoked, or its key
	// may be compromised.
	untouched []kv.Compare
}

// pairUntouched returns conditions that hold only if the key and the certificate beside a file are
// as they were at rev.
func (s *Storage) pairUntouched(name string, rev kv.Revision) (guards []kv.Compare) {
	for _, file := range []string{sibling(name, ".key"), sibling(name, ".crt")} {
		if key := files + file; s.memory.get(file).value != nil {
			guards = append(guards, kv.Exists(key), kv.Compare{Range: kv.Key(key), Target: kv.TargetModRevision, Is: kv.Less, Number: int64(rev) + 1})
		} else { // only the history shows whether the file came and went
			guards = append(guards, kv.Unchanged(kv.Key(key), rev))
		}
	}
	return guards
}

// saveIssued writes such an order before the holder of the site's lock reads a file, and would
// order again.
func (s *Storage) saveIssued(ctx context.Context, name string) error {
	found, _ := s.issued.Load(path.Dir(name))
	order, _ := found.(*issuedOrder)
	if order == nil || !s.locks.holdsSite(name) {
		return nil
	}
	res, err := s.commit(ctx, kv.Txn{If: order.untouched}, order.files)
	if temporary(err) || (err != nil && ctx.Err() != nil) {
		return err
	}
	if err == nil && !res.Succeeded {
		s.warn("a certificate from before an outage is not written again, because the site's files may have changed since", "file", name)
	}
	s.issued.CompareAndDelete(path.Dir(name), order) // another error would only recur
	return nil
}

func (l *locks) holdsSite(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.ofSite(name)
	return entry != nil && entry.Err() == nil
}

// heldBack returns the value of a file that has been stored, but not written yet.
func (l *locks) heldBack(name string) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if entry := l.ofSite(name); entry != nil {
		return entry.draft[name]
	}
	return nil
}

// undoes reports whether a Delete only takes back a file of an order that could not be saved. The
// store then still has the previous order, or all of this one.
func (l *locks) undoes(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.ofSite(name)
	if entry == nil {
		return false
	}
	_, unsaved := entry.unsaved[name]
	delete(entry.unsaved, name)
	delete(entry.draft, name)
	return unsaved
}

// saveRest writes what a caller has left held back at Unlock. A key alone never replaces that of a
// certificate.
func (s *Storage) saveRest(ctx context.Context, rest draft) error {
	var guards []kv.Compare
	for name := range rest {
		if len(rest) == 1 {
			guards = append(guards, kv.Absent(files+sibling(name, ".crt")))
		}
	}
	if len(rest) == 0 {
		return nil
	}
	res, err := s.commit(ctx, kv.Txn{If: guards}, rest)
	if err == nil && !res.Succeeded {
		err = errors.New("it does not belong to the stored certificate")
	}
	if err != nil {
		return fmt.Errorf("the key that was stored under the lock is not saved: %w", err)
	}
	return nil
}
