package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

// laterUser is a user as a later release declares it.
type laterUser struct {
	Email string
	Age   int
	Team  string
}

// releases has one table as two releases of a program see it.
type releases struct {
	older kv.IndexedTable[user]
	plain kv.Table[user] // of the older release
	newer kv.IndexedTable[laterUser]
}

func newReleases(s kv.KV, codec kv.Codec) releases {
	byLaterEmail := kv.Index[laterUser]{Name: "email", Unique: true, Values: func(u laterUser) []string { return strings.Fields(u.Email) }}
	return releases{
		older: kv.IndexedTable[user]{Store: s, Prefix: "users/", Codec: codec, Indexes: []kv.Index[user]{byEmail}},
		plain: kv.Table[user]{Store: s, Prefix: "users/", Codec: codec},
		newer: kv.IndexedTable[laterUser]{Store: s, Prefix: "users/", Codec: codec, Indexes: []kv.Index[laterUser]{byLaterEmail}},
	}
}

// oldWrite lets the older release store aged under the key "ann", which has this revision.
type oldWrite func(ctx context.Context, r releases, rev kv.Revision) error

var aged = user{Email: "a@", Age: 31}

// inOldUpdate returns two writes, which call before and then Set, in a Table and in an IndexedTable.
func inOldUpdate(before func(kv.IndexedTx[user]) error) []oldWrite {
	write := func(set func(releases, *kv.Tx) error) oldWrite {
		return func(ctx context.Context, r releases, _ kv.Revision) error {
			return errorOf(r.plain.Store.Update(ctx, func(tx *kv.Tx) error { return errors.Join(before(r.older.In(tx)), set(r, tx)) }))
		}
	}
	return []oldWrite{
		write(func(r releases, tx *kv.Tx) error { return r.plain.In(tx).Set("ann", aged) }),
		write(func(r releases, tx *kv.Tx) error { return r.older.In(tx).Set("ann", aged) }),
	}
}

func wantTeamAfter(t *testing.T, team string, writes map[string][]oldWrite) {
	cipher, err := encrypt.New("Vb7Qk2Xm9Rt4Lp6Zc1Hn8Wd3Js5Fg0Ye")
	must(t, err)
	onBoth(t, func(t *testing.T, s kv.KV) {
		for _, codec := range []kv.Codec{nil, cipher.Codec(nil)} {
			for name, writes := range writes {
				for i, write := range writes {
					r := newReleases(kv.Sub(s, fmt.Sprintf("%s/%d/%t/", name, i, codec == nil)), codec)
					rev, err := r.newer.Set(t.Context(), "ann", laterUser{"a@", 30, "sales"})
					must(t, err)
					must(t, write(t.Context(), r, rev))
					if e, err := r.newer.Get(t.Context(), "ann"); err != nil || e.Value != (laterUser{"a@", 31, team}) {
						t.Errorf("%s %d, codec %T: the record is %+v, %v; want the team %q", name, i, codec, e.Value, err, team)
					}
				}
			}
		}
	})
}

func TestChangeKeepsUnknownFields(t *testing.T) {
	age := func(user) user { return aged }
	wantTeamAfter(t, "sales", map[string][]oldWrite{
		"Get":     inOldUpdate(func(tx kv.IndexedTx[user]) error { return errorOf(tx.Get("ann")) }),
		"GetMany": inOldUpdate(func(tx kv.IndexedTx[user]) error { return errorOf(tx.GetMany("bob", "ann")) }),
		"Lookup":  inOldUpdate(func(tx kv.IndexedTx[user]) error { return errorOf(tx.Lookup("email", "a@")) }),
		"Scan": inOldUpdate(func(tx kv.IndexedTx[user]) error {
			for _, err := range tx.Scan(kv.All()) {
				return err
			}
			return errors.New("no record")
		}),
		"a second Set": inOldUpdate(func(tx kv.IndexedTx[user]) error {
			return errors.Join(errorOf(tx.Get("ann")), tx.Set("ann", user{Email: "a@"}))
		}),
		"IfRevision": {
			func(ctx context.Context, r releases, rev kv.Revision) error {
				return errorOf(r.plain.Set(ctx, "ann", aged, kv.IfRevision(rev)))
			},
			func(ctx context.Context, r releases, rev kv.Revision) error {
				r.plain.Store = behind{r.plain.Store}
				return errorOf(r.plain.Set(ctx, "ann", aged, kv.IfRevision(rev)))
			},
			func(ctx context.Context, r releases, rev kv.Revision) error {
				return errorOf(r.older.Set(ctx, "ann", aged, kv.IfRevision(rev)))
			},
			func(ctx context.Context, r releases, rev kv.Revision) error {
				w := r.older.BulkWriter(ctx)
				return errors.Join(w.Set("ann", aged, kv.IfRevision(rev)), w.Flush())
			},
		},
		"Migrate": {
			func(ctx context.Context, r releases, _ kv.Revision) error {
				return r.plain.Migrate(ctx, "progress", age)
			},
			func(ctx context.Context, r releases, _ kv.Revision) error {
				return r.older.Migrate(ctx, "progress", age)
			},
		},
	})
}

// behind is a store whose Get has not seen any key yet.
type behind struct{ kv.KV }

func (behind) Get(context.Context, string, ...kv.GetOption) (kv.Item, error) {
	return kv.Item{}, kv.ErrNotFound
}

func TestReplacementDropsUnknownFields(t *testing.T) {
	wantTeamAfter(t, "", map[string][]oldWrite{
		"unread": inOldUpdate(func(kv.IndexedTx[user]) error { return nil }),
		"deleted": inOldUpdate(func(tx kv.IndexedTx[user]) error {
			return errors.Join(errorOf(tx.Get("ann")), tx.Delete("ann"))
		}),
		"Set": {
			func(ctx context.Context, r releases, _ kv.Revision) error {
				return errorOf(r.plain.Set(ctx, "ann", aged, kv.KeepLease()))
			},
			func(ctx context.Context, r releases, _ kv.Revision) error {
				return errorOf(r.older.Set(ctx, "ann", aged))
			},
		},
	})
}

func TestOutdatedRevisionStillConflicts(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		r, large := newReleases(s, nil), strings.Repeat("x", 600<<10) // both together would be too large
		rev := put(t, r.plain, "ann", user{})
		must(t, errorOf(r.newer.Set(t.Context(), "ann", laterUser{Team: large})))
		refused[kv.Revision](t, kv.ErrConflict)(r.plain.Set(t.Context(), "ann", user{Email: large}, kv.IfRevision(rev)))
		refused[kv.Revision](t, kv.ErrConflict)(r.plain.Set(t.Context(), "bob", aged, kv.IfRevision(rev)))
	})
}

// wideRecords is a snapshot with records of 1 MB, most of which is an unknown field. It counts its Gets.
type wideRecords struct {
	records int
	gets    int
}

func (*wideRecords) Revision() kv.Revision { return 1 }

func (*wideRecords) item(key string) kv.Item {
	return kv.Item{Key: key, Value: fmt.Appendf(nil, `{"Team":"%s%s"}`, key, strings.Repeat("x", 1e6))}
}

func (w *wideRecords) Get(_ context.Context, key string) (kv.Item, error) {
	w.gets++
	return w.item(key), nil
}

func (w *wideRecords) Scan(context.Context, kv.Range, kv.ScanOptions) iter.Seq2[kv.Item, error] {
	return func(yield func(kv.Item, error) bool) {
		for i := range w.records {
			if !yield(w.item(fmt.Sprintf("%02d", i)), nil) {
				return
			}
		}
	}
}

// A Get would cost a client a request, so that a long Update could no longer end in time.
func TestSetInAScanReadsNoRecordAgain(t *testing.T) {
	from := &wideRecords{records: 10}
	tx := kv.NewTx(t.Context(), from, kv.TxLimits{})
	table := kv.Table[user]{}.In(tx)
	for e, err := range table.Scan(kv.All()) {
		if must(t, err); e.Key != "00" {
			must(t, table.Set(e.Key, aged))
		}
	}
	if from.gets != 0 {
		t.Errorf("the loop has made %d Gets", from.gets)
	}
	must(t, table.Set("00", aged)) // the transaction has no copy of this one any more
	for _, op := range tx.Txn().Then {
		if key, _ := op.Range.Single(); !strings.Contains(string(op.Value), `"Team":"`+key) {
			t.Errorf("record %s is stored as %.60s", key, op.Value)
		}
	}
}

// An Update that fits into a transaction must still fit once a newer release has added a field.
func TestUnknownFieldsAddNoConditions(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		r := newReleases(s, nil)
		for i := range 10 {
			must(t, errorOf(r.newer.Set(t.Context(), fmt.Sprint(i), laterUser{Team: "sales"})))
		}
		must(t, errorOf(s.Update(t.Context(), func(tx *kv.Tx) (err error) {
			for e, failure := range r.plain.In(tx).Scan(kv.All()) {
				err = errors.Join(err, failure, r.plain.In(tx).Set(e.Key, aged))
			}
			if conditions := tx.Txn().If; len(conditions) != 1 {
				t.Errorf("the conditions are %v, want only the range", conditions)
			}
			return err
		})))
	})
}
