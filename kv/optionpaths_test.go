package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// These tests try each field of ScanOptions and SetOptions on each path that takes such options. A
// path must show the field's effect, unless it is listed as refusing the field. A field without a
// probe fails too.

// optionSite is a store whose table has the records a=1, b=2 and c=3.
type optionSite struct {
	*testing.T
	table   kv.IndexedTable[string]
	written []kv.Revision // of each record
	lessor  kv.Lessor     // nil for a Reader
	isolate func()        // cuts the member off from its quorum; nil for a Reader
}

// plainText is a codec that can decode the empty values of KeysOnly.
type plainText struct{}

func (plainText) Marshal(v any) ([]byte, error) {
	return []byte(reflect.Indirect(reflect.ValueOf(v)).String()), nil
}

func (plainText) Unmarshal(data []byte, v any) error {
	*v.(*string) = string(data)
	return nil
}

func newOptionSite(t *testing.T, db *replkv.DB) *optionSite {
	byValue := kv.Index[string]{Name: "value", Values: func(v string) []string { return []string{v} }}
	s := &optionSite{T: t, table: kv.IndexedTable[string]{Store: db, Prefix: "t/", Codec: plainText{}, Indexes: []kv.Index[string]{byValue}}}
	for i, key := range []string{"a", "b", "c"} {
		rev, err := s.table.Set(t.Context(), key, "123"[i:i+1])
		s.must(err)
		s.written = append(s.written, rev)
	}
	return s
}

func (s *optionSite) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func embeddedSite(t *testing.T) *optionSite {
	s, _ := memberSite(t)
	return s
}

func memberSite(t *testing.T) (*optionSite, *replkvtest.Cluster) {
	c := replkvtest.NewCluster(t, 3)
	c.Lead(1)
	s := newOptionSite(t, c.DB(0))
	s.lessor = c.DB(0)
	s.isolate = func() {
		_, err := c.DB(0).Revision(t.Context()) // MaxStaleness counts from here
		s.must(err)
		c.Partition([]int{0}, []int{1, 2})
		t.Cleanup(c.Heal)
	}
	return s, c
}

func clientSite(t *testing.T) *optionSite {
	s, c := memberSite(t)
	s.table.Store = c.Client(0)
	return s
}

func readerSite(t *testing.T) *optionSite {
	cfg := replkv.Config{Dir: t.TempDir()}
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	s := newOptionSite(t, db)
	s.must(db.Close())
	reader, err := replkv.OpenReadOnly(cfg)
	s.must(err)
	t.Cleanup(func() { s.must(reader.Close()) })
	s.table.Store = reader
	return s
}

// eachOption calls test with a fresh site of each kind, and the probe of each field of O.
func eachOption[O, P any](t *testing.T, sites map[string]func(*testing.T) *optionSite, probes map[string]P, test func(s *optionSite, field string, probe P)) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[O]()) {
		if field.Anonymous {
			continue
		}
		probe, ok := probes[field.Name]
		if !ok {
			t.Errorf("%v.%s has no probe; add one that shows its effect", reflect.TypeFor[O](), field.Name)
			continue
		}
		for name, open := range sites {
			t.Run(field.Name+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(open(t), field.Name, probe) })
			})
		}
	}
}

// scanned is what a path has read, as in "a=1 b=2".
type scanned struct {
	items string
	err   error
}

func gather[E any](seq iter.Seq2[E, error], item func(E) kv.Item) scanned {
	var items []string
	for e, err := range seq {
		if err != nil {
			return scanned{err: err}
		}
		it := item(e)
		items = append(items, strings.TrimPrefix(it.Key, "t/")+"="+string(it.Value))
	}
	return scanned{items: strings.Join(items, " ")}
}

func gatherItems(seq iter.Seq2[kv.Item, error]) scanned {
	return gather(seq, func(it kv.Item) kv.Item { return it })
}

func gatherEntries(seq iter.Seq2[kv.Entry[string], error]) scanned {
	return gather(seq, func(e kv.Entry[string]) kv.Item { return e.Item })
}

func gatherPage(entries []kv.Entry[string], _ string, err error) scanned {
	got := gatherEntries(func(yield func(kv.Entry[string], error) bool) {
		for _, e := range entries {
			if !yield(e, nil) {
				return
			}
		}
	})
	got.err = err
	return got
}

type stringTable = kv.IndexedTable[string]

// scanPath reads the whole table.
type scanPath struct {
	name    string
	refuses string // the names of fields
	scan    func(ctx context.Context, t stringTable, o kv.ScanOptions) scanned
}

func scanPaths() []scanPath {
	paths := []scanPath{
		{"Scan", "", func(ctx context.Context, t stringTable, o kv.ScanOptions) scanned {
			return gatherItems(t.Store.Scan(ctx, kv.Prefix(t.Prefix), kvimpl.ScanWith(o)))
		}},
		{"Scan of a table and its Sub", "", func(ctx context.Context, t stringTable, o kv.ScanOptions) scanned {
			return gatherEntries(t.Scan(ctx, kv.All(), kvimpl.ScanWith(o)))
		}},
		{"List", "", func(ctx context.Context, t stringTable, o kv.ScanOptions) scanned {
			return gather(kv.List(ctx, t.Store, t.Prefix, "/", kvimpl.ScanWith(o)), func(e kv.ListEntry) kv.Item { return e.Item })
		}},
		{"Find", "KeysOnly", func(ctx context.Context, t stringTable, o kv.ScanOptions) scanned {
			return gatherEntries(t.Find(ctx, "value", kv.All(), kvimpl.ScanWith(o)))
		}},
		{"Page by key", "KeysOnly Limit", func(ctx context.Context, t stringTable, o kv.ScanOptions) scanned {
			return gatherPage(t.Page(ctx, "", kv.All(), "", 1000, kvimpl.ScanWith(o)))
		}},
		{"Page by index", "KeysOnly Limit", func(ctx context.Context, t stringTable, o kv.ScanOptions) scanned {
			return gatherPage(t.Page(ctx, "value", kv.All(), "", 1000, kvimpl.ScanWith(o)))
		}},
		{"View with the read options", "ReadAt", func(ctx context.Context, t stringTable, o kv.ScanOptions) (got scanned) {
			read := readWith(o.ReadOptions)
			o.ReadOptions = kv.ReadOptions{}
			got.err = t.Store.View(ctx, func(tx *kv.ReadTx) error {
				got = gatherItems(tx.Scan(kv.Prefix(t.Prefix), kvimpl.ScanWith(o)))
				return got.err
			}, read)
			return got
		}},
	}
	const revisionFields = "Local AtLeast Revision MaxStaleness ReadAt " // a transaction has its own revision
	for _, in := range []struct {
		name, refuses string
		scan          func(stringTable, *kv.ReadTx, kv.ScanOption) scanned
	}{
		{"Scan", "", func(t stringTable, tx *kv.ReadTx, o kv.ScanOption) scanned {
			return gatherItems(tx.Scan(kv.Prefix(t.Prefix), o))
		}},
		{"Scan of a table", "", func(t stringTable, tx *kv.ReadTx, o kv.ScanOption) scanned {
			return gatherEntries(t.At(tx).Scan(kv.All(), o))
		}},
		{"Find", "KeysOnly", func(t stringTable, tx *kv.ReadTx, o kv.ScanOption) scanned {
			return gatherEntries(t.At(tx).Find("value", kv.All(), o))
		}},
	} {
		view := func(ctx context.Context, t stringTable, o kv.ScanOptions) (got scanned) {
			got.err = t.Store.View(ctx, func(tx *kv.ReadTx) error {
				got = in.scan(t, tx, kvimpl.ScanWith(o))
				return got.err
			})
			return got
		}
		// update writes the record b again if rewrite is set, so that the scan has to merge. It commits nothing.
		update := func(rewrite bool) func(context.Context, stringTable, kv.ScanOptions) scanned {
			return func(ctx context.Context, t stringTable, o kv.ScanOptions) (got scanned) {
				rollBack := errors.New("roll back")
				_, err := t.Store.Update(ctx, func(tx *kv.Tx) error {
					if rewrite {
						if err := t.In(tx).Set("b", "2"); err != nil {
							return err
						}
					}
					got = in.scan(t, &tx.ReadTx, kvimpl.ScanWith(o))
					return rollBack
				})
				if !errors.Is(err, rollBack) {
					got.err = err
				}
				return got
			}
		}
		paths = append(paths,
			scanPath{in.name + " in View", revisionFields + in.refuses, view},
			scanPath{in.name + " in Update", revisionFields + in.refuses, update(false)},
			scanPath{in.name + " in Update, after a write", revisionFields + in.refuses, update(true)})
	}
	return paths
}

// readWith is an option that replaces all read options.
type readWith kv.ReadOptions

func (r readWith) ApplyGet(o *kv.ReadOptions)  { *o = kv.ReadOptions(r) }
func (r readWith) ApplyScan(o *kv.ScanOptions) { o.ReadOptions = kv.ReadOptions(r) }

// scanProbe returns options with one field set, and a function that recognizes the field's effect.
type scanProbe func(s *optionSite) (kv.ScanOptions, func(scanned) bool)

func hasItems(items string) func(scanned) bool {
	return func(got scanned) bool { return got == scanned{items: items} }
}

// staleProbe is the probe for an option that reads without a quorum.
func staleProbe(o kv.ReadOptions) scanProbe {
	return func(s *optionSite) (kv.ScanOptions, func(scanned) bool) {
		if s.isolate == nil { // a Reader is always current, so the only effect is that these two exclude each other
			both := kv.ReadOptions{Local: true, MaxStaleness: time.Hour}
			return kv.ScanOptions{ReadOptions: both}, func(got scanned) bool { return errors.Is(got.err, kv.ErrInvalidArgument) }
		}
		return kv.ScanOptions{ReadOptions: o}, hasItems("a=1 b=2 c=3")
	}
}

var scanProbes = map[string]scanProbe{
	"Local":        staleProbe(kv.ReadOptions{Local: true}),
	"MaxStaleness": staleProbe(kv.ReadOptions{MaxStaleness: time.Hour}),
	"AtLeast": func(s *optionSite) (kv.ScanOptions, func(scanned) bool) {
		return kv.ScanOptions{ReadOptions: kv.ReadOptions{AtLeast: s.written[2] + 1000}}, func(got scanned) bool {
			return errors.Is(got.err, context.DeadlineExceeded) || errors.Is(got.err, kv.ErrFutureRevision)
		}
	},
	"Revision": func(s *optionSite) (kv.ScanOptions, func(scanned) bool) {
		return kv.ScanOptions{ReadOptions: kv.ReadOptions{Revision: s.written[1]}}, hasItems("a=1 b=2")
	},
	"Limit": func(*optionSite) (kv.ScanOptions, func(scanned) bool) {
		return kv.ScanOptions{Limit: 2}, hasItems("a=1 b=2")
	},
	"Reverse": func(*optionSite) (kv.ScanOptions, func(scanned) bool) {
		return kv.ScanOptions{Reverse: true}, hasItems("c=3 b=2 a=1")
	},
	"KeysOnly": func(*optionSite) (kv.ScanOptions, func(scanned) bool) {
		return kv.ScanOptions{KeysOnly: true}, hasItems("a= b= c=")
	},
	"ReadAt": func(s *optionSite) (kv.ScanOptions, func(scanned) bool) {
		var at kv.Revision
		return kv.ScanOptions{ReadAt: &at}, func(got scanned) bool { return got.err == nil && at == s.written[2] }
	},
}

func TestScanOptionsReachEveryPath(t *testing.T) {
	sites := map[string]func(*testing.T) *optionSite{"embedded": embeddedSite, "client": clientSite, "Reader": readerSite}
	eachOption[kv.ScanOptions](t, sites, scanProbes, func(s *optionSite, field string, probe scanProbe) {
		scan := func(p scanPath, o kv.ScanOptions) scanned {
			ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
			defer cancel()
			return p.scan(ctx, s.table, o)
		}
		var accepting []scanPath
		for _, p := range scanPaths() {
			o, _ := probe(s)
			if !slices.Contains(strings.Fields(p.refuses), field) {
				accepting = append(accepting, p)
			} else if got := scan(p, o); !errors.Is(got.err, kv.ErrInvalidArgument) {
				s.Errorf("%s has returned %q and %v, want ErrInvalidArgument", p.name, got.items, got.err)
			}
		}
		if s.isolate != nil && (field == "Local" || field == "MaxStaleness") {
			s.isolate()
		}
		for _, p := range accepting {
			o, worked := probe(s)
			if got := scan(p, kv.ScanOptions{}); worked(got) {
				s.Errorf("%s: the probe also passes without the option", p.name)
			}
			if got := scan(p, o); !worked(got) {
				s.Errorf("%s has lost the option: it returned %q and %v", p.name, got.items, got.err)
			}
		}
	})
}

// TestScanOptionsReachLaterPages has enough records that each path reads them in several parts.
func TestScanOptionsReachLaterPages(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *optionSite{"embedded": embeddedSite, "client": clientSite} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := open(t)
				w := s.table.BulkWriter(t.Context())
				items := []string{"a=1", "b=2", "c=3"}
				for i := 400; i < 500; i++ {
					s.must(w.Set(fmt.Sprint("k", i), fmt.Sprint(i)))
					items = append(items, fmt.Sprintf("k%d=%d", i, i))
				}
				s.must(w.Flush())
				slices.Reverse(items)
				values := strings.Join(items, " ")
				keys := regexp.MustCompile(`=\d+`).ReplaceAllString(values, "=")
				for _, p := range scanPaths() {
					o, want := kv.ScanOptions{Reverse: true, KeysOnly: true}, keys
					if strings.Contains(p.refuses, "KeysOnly") {
						o.KeysOnly, want = false, values
					}
					if got := p.scan(t.Context(), s.table, o); !hasItems(want)(got) {
						t.Errorf("%s has lost an option: it returned %q and %v", p.name, got.items, got.err)
					}
				}
			})
		})
	}
}

// setPath writes the value 1 under a key of the table. If it adds, it adds 1.
type setPath struct {
	name    string
	refuses string // the names of fields
	set     func(ctx context.Context, t stringTable, key string, o kv.SetOption) error
}

func inUpdate(set func(t stringTable, tx *kv.Tx, key string, o kv.SetOption) error) func(context.Context, stringTable, string, kv.SetOption) error {
	return func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		return errorOf(t.Store.Update(ctx, func(tx *kv.Tx) error { return set(t, tx, key, o) }))
	}
}

func errorOf[T any](_ T, err error) error { return err }

func plainTable(t stringTable) kv.Table[string] {
	return kv.Table[string]{Store: t.Store, Prefix: t.Prefix, Codec: t.Codec}
}

var setPaths = []setPath{
	{"Set", "", func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		return errorOf(t.Store.Set(ctx, t.Prefix+key, []byte("1"), o))
	}},
	{"Set of a Table and its Sub", "", func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		return errorOf(plainTable(t).Set(ctx, key, "1", o))
	}},
	{"Set of an IndexedTable", "", func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		return errorOf(t.Set(ctx, key, "1", o))
	}},
	{"Add of a Sub", "Conditional IfRevision Prev", func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		return errorOf(kv.Add(ctx, kv.Sub(t.Store, t.Prefix), key, 1, o))
	}},
	{"Add without an Adder", "Conditional IfRevision Prev", func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		return errorOf(kv.Add(ctx, struct{ kv.KV }{t.Store}, t.Prefix+key, 1, o))
	}},
	{"BulkWriter", "Prev", func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		w := kv.NewBulkWriter(ctx, t.Store)
		return errors.Join(w.Set(t.Prefix+key, []byte("1"), o), w.Flush())
	}},
	{"BulkWriter of an IndexedTable", "Prev", func(ctx context.Context, t stringTable, key string, o kv.SetOption) error {
		w := t.BulkWriter(ctx)
		return errors.Join(w.Set(key, "1", o), w.Flush())
	}},
	{"Set in Update", "Conditional IfRevision", inUpdate(func(t stringTable, tx *kv.Tx, key string, o kv.SetOption) error {
		return tx.Set(t.Prefix+key, []byte("1"), o)
	})},
	{"Set of a Table in Update", "Conditional IfRevision", inUpdate(func(t stringTable, tx *kv.Tx, key string, o kv.SetOption) error {
		return plainTable(t).In(tx).Set(key, "1", o)
	})},
	{"Set of an IndexedTable in Update", "Conditional IfRevision", inUpdate(func(t stringTable, tx *kv.Tx, key string, o kv.SetOption) error {
		return t.In(tx).Set(key, "1", o)
	})},
	{"Add in Update", "Conditional IfRevision Prev", inUpdate(func(t stringTable, tx *kv.Tx, key string, o kv.SetOption) error {
		return errorOf(tx.Add(t.Prefix+key, 1, o))
	})},
	{"Increment in Update", "Conditional IfRevision Prev", inUpdate(func(t stringTable, tx *kv.Tx, key string, o kv.SetOption) error {
		return tx.Increment(t.Prefix+key, 1, o)
	})},
}

// setProbe prepares a key that does not exist yet. It returns options with one field set, and a
// function that recognizes the field's effect in the item after the write.
type setProbe func(s *optionSite, key string) (kv.SetOptions, func(kv.Item) bool)

// create stores the value 0, so that both a Set and an Add leave the value 1.
func (s *optionSite) create(key string, opts ...kv.SetOption) kv.Revision {
	rev, err := s.table.Set(s.Context(), key, "0", opts...)
	s.must(err)
	return rev
}

func (s *optionSite) grant() kv.LeaseID {
	id, err := s.lessor.Grant(s.Context(), time.Hour)
	s.must(err)
	return id
}

var setProbes = map[string]setProbe{
	"Conditional": func(s *optionSite, key string) (kv.SetOptions, func(kv.Item) bool) {
		rev := s.create(key)
		return kv.SetOptions{Conditional: true}, func(it kv.Item) bool { return it.ModRevision == rev }
	},
	"IfRevision": func(s *optionSite, key string) (kv.SetOptions, func(kv.Item) bool) {
		rev := s.create(key)
		return kv.SetOptions{Conditional: true, IfRevision: rev}, func(it kv.Item) bool { return it.ModRevision > rev }
	},
	"Lease": func(s *optionSite, _ string) (kv.SetOptions, func(kv.Item) bool) {
		id := s.grant()
		return kv.SetOptions{Lease: id}, func(it kv.Item) bool { return it.Lease == id }
	},
	"KeepLease": func(s *optionSite, key string) (kv.SetOptions, func(kv.Item) bool) {
		id := s.grant()
		rev := s.create(key, kv.WithLease(id))
		return kv.SetOptions{KeepLease: true}, func(it kv.Item) bool { return it.ModRevision > rev && it.Lease == id }
	},
	"TTL": func(s *optionSite, _ string) (kv.SetOptions, func(kv.Item) bool) {
		return kv.SetOptions{TTL: time.Hour}, func(it kv.Item) bool {
			info, err := s.lessor.TimeToLive(s.Context(), it.Lease)
			return err == nil && info.TTL == time.Hour
		}
	},
	"Prev": func(s *optionSite, key string) (kv.SetOptions, func(kv.Item) bool) {
		rev := s.create(key)
		var prev kv.Item
		return kv.SetOptions{Prev: &prev}, func(kv.Item) bool { return prev.ModRevision == rev && string(prev.Value) == "0" }
	},
}

func TestSetOptionsReachEveryPath(t *testing.T) {
	sites := map[string]func(*testing.T) *optionSite{"embedded": embeddedSite, "client": clientSite}
	eachOption[kv.SetOptions](t, sites, setProbes, func(s *optionSite, field string, probe setProbe) {
		for _, p := range setPaths {
			o, worked := probe(s, p.name)
			err := p.set(s.Context(), s.table, p.name, kvtest.SetWith(o))
			if slices.Contains(strings.Fields(p.refuses), field) {
				if !errors.Is(err, kv.ErrInvalidArgument) {
					s.Errorf("%s has returned %v, want ErrInvalidArgument", p.name, err)
				}
				continue
			}
			if err != nil && !errors.Is(err, kv.ErrConflict) {
				s.Errorf("%s: %v", p.name, err)
			}
			if e, err := s.table.Get(s.Context(), p.name); err != nil || !worked(e.Item) {
				s.Errorf("%s has lost the option: Get returns %+v and %v", p.name, e.Item, err)
			}
		}
	})
}

// TestReaderRefusesEverySetPath shows that no option of a Set can be lost on a Reader.
func TestReaderRefusesEverySetPath(t *testing.T) {
	s := readerSite(t)
	for _, p := range setPaths {
		if err := p.set(t.Context(), s.table, "a", kvtest.SetWith{}); !errors.Is(err, kv.ErrReadOnly) {
			t.Errorf("%s has returned %v, want ErrReadOnly", p.name, err)
		}
	}
}
