package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/cmd/replkv/internal/marking"
	"github.com/replkv/replkv/internal/kvimpl"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ttlLines returns the export of keys that share a TTL of an hour, of which a minute is left.
func ttlLines(id kv.LeaseID, keys ...string) (text string) {
	for _, key := range keys {
		text += fmt.Sprintf(`{"key":%q,"value":"","lease":%d,"ttl":60,"wholeTtlMs":3600000,"leaseKind":"ttl","cluster":"source"}`+"\n", key, id)
	}
	return text
}

// importText returns what the import has printed on stderr.
func importText(t *testing.T, l *Loader, text string, want Counts) string {
	t.Helper()
	var notes strings.Builder
	l.Notes = &notes
	err := l.Load(t.Context(), Read(strings.NewReader(text), FormatOwn, io.Discard))
	l.Warn()
	if err != nil || l.counts != want {
		t.Fatalf("got %+v and the error %v, want %+v", l.counts, err, want)
	}
	return notes.String()
}

func leaseOfKey(t *testing.T, db kv.Store, key string) (info kv.LeaseInfo) {
	t.Helper()
	item, err := db.Get(t.Context(), key)
	succeeds(t, err)
	info, err = db.TimeToLive(t.Context(), item.Lease, kv.WithKeys())
	succeeds(t, err)
	return info
}

func TestImportRecreatesTTL(t *testing.T) {
	for _, remote := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			local := replkvtest.Open(t)
			db := kv.Store(local)
			if remote {
				db = replkvtest.Client(t, local)
			}
			for range 2 {
				notes := importText(t, &Loader{DB: db}, ttlLines(7, "a", "b")+ttlLines(8, "c"), Counts{Written: 3})
				if l := leaseOfKey(t, db, "a"); notes != "" || l.ID != 7 || l.Kind != kv.LeaseKindTTL || l.TTL != time.Hour || len(l.Keys) != 2 {
					t.Fatalf("%+v, notes %q", l, notes)
				}
			}
			time.Sleep(59 * time.Second)
			_, err := db.KeepAliveOnce(t.Context(), 8)
			succeeds(t, err)
			time.Sleep(3 * time.Second)
			if n, err := db.Count(t.Context(), kv.All()); n != 1 || leaseOfKey(t, db, "c").Remaining < 59*time.Minute {
				t.Errorf("%d keys are left (%v), want only c, with its whole TTL", n, err)
			}
		})
	}
}

func TestResumedImportSharesLease(t *testing.T) {
	for _, collides := range []bool{false, true} {
		for _, ifAbsent := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				db := replkvtest.Open(t)
				if collides {
					_, err := db.Grant(t.Context(), time.Hour, kv.WithLeaseID(7))
					succeeds(t, err)
				}
				importText(t, &Loader{DB: db}, ttlLines(7, "b"), Counts{Written: 1})
				want := Counts{Written: 3}
				if ifAbsent {
					want = Counts{Written: 2, Existed: 1}
				}
				importText(t, &Loader{DB: db, IfAbsent: ifAbsent}, ttlLines(7, "a", "b", "c"), want)
				if l := leaseOfKey(t, db, "a"); (l.ID != 7) != collides || l.ID&kvimpl.DrawnBit != 0 || l.Kind != kv.LeaseKindTTL || len(l.Keys) != 3 {
					t.Errorf("collision %v, --if-absent %v: %+v", collides, ifAbsent, l)
				}
			})
		}
	}
}

func TestImportIfAbsentLeavesNoEmptyLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		_, err := db.Set(t.Context(), "a", nil)
		succeeds(t, err)
		importText(t, &Loader{DB: db, IfAbsent: true}, ttlLines(7, "a")+ttlLines(8, "b"), Counts{Written: 1, Existed: 1})
		if all, err := db.Leases(t.Context()); len(all) != 1 || all[0].ID != 8 {
			t.Errorf("leases = %+v, %v; want only lease 8", all, err)
		}
	})
}

// A lease that the import has emptied comes back for a later page. One whose time is over does not.
func TestLeaseBetweenPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		l := &Loader{DB: db, store: marking.New(db, nil, false), leases: loadedLeases{began: time.Now()}}
		page := func(text string) {
			var records []Record
			for r, err := range Read(strings.NewReader(text), FormatOwn, io.Discard) {
				succeeds(t, err)
				records = append(records, r)
			}
			succeeds(t, l.write(t.Context(), records))
		}
		page(ttlLines(7, "a"))
		page(`{"key":"a","value":""}`)
		time.Sleep(20 * time.Second)
		page(ttlLines(7, "b"))
		page(ttlLines(7, "c"))
		if got := leaseOfKey(t, db, "b"); got.ID != 7 || len(got.Keys) != 2 || (got.Remaining-40*time.Second).Abs() > time.Second {
			t.Errorf("lease of b = %+v, want ID 7, 2 keys, about 40s left", got)
		}
		time.Sleep(45 * time.Second)
		page(ttlLines(7, "d"))
		page(ttlLines(7, "e"))
		if l.counts != (Counts{Written: 4, Expired: 2}) {
			t.Errorf("counts = %+v, want 4 written and 2 expired", l.counts)
		}
	})
}

func TestImportFallsBackToGrant(t *testing.T) {
	text := ttlLines(7, "a") + ttlLines(8, "b")
	for _, c := range []struct {
		text string
		want string
	}{
		{strings.ReplaceAll(text, `"wholeTtlMs":3600000,"leaseKind":"ttl",`, ""), "the input does not say"},
		{strings.ReplaceAll(text, "3600000", "3600000000"), "above 30 days"},
	} {
		synctest.Test(t, func(t *testing.T) {
			db := replkvtest.Client(t, replkvtest.Open(t))
			notes := importText(t, &Loader{DB: db}, c.text, Counts{Written: 2})
			if l := leaseOfKey(t, db, "b"); strings.Count(notes, c.want) != 1 || l.ID != 8 || l.Kind != kv.LeaseKindGrant || l.TTL != time.Minute {
				t.Errorf("%+v, notes %q, want %q once", l, notes, c.want)
			}
		})
	}
}

func TestImportedWholeTTL(t *testing.T) {
	for fields, want := range map[string]string{
		`"ttl":2,"wholeTtlMs":1500`:        "1.5s",
		`"ttl":60,"wholeTtlMs":1500`:       "1m0s",
		`"ttl":60,"leaseKind":"ttl"`:       "1m0s",
		`"wholeTtlMs":1500.0`:              "1.5s",
		`"wholeTtlMs":"1500"`:              "1.5s",
		`"wholeTtlMs":3.6e6`:               "1h0m0s",
		`"ttl":2,"wholeTtlMs":null`:        "2s",
		`"wholeTtlMs":"NaN"`:               "its wholeTtlMs is not a number",
		`"wholeTtlMs":-1`:                  "its wholeTtlMs is out of range",
		`"wholeTtlMs":9223372036854775807`: "its wholeTtlMs is out of range",
		`"leaseKind":"own"`:                `its leaseKind is neither "ttl" nor "grant"`,
	} {
		var notes strings.Builder
		var got string
		for r, err := range Read(strings.NewReader(`{"key":"a","value":"","lease":7,`+fields+"}"), FormatOwn, &notes) {
			got = r.wholeTTL.String() + notes.String()
			if err != nil {
				got = strings.TrimPrefix(err.Error(), "entry 1: ")
			}
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", fields, got, want)
		}
	}
}

// stalling counts transactions, and delays the first by two minutes.
type stalling struct {
	kv.Store
	txns atomic.Int64
}

func (s *stalling) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	if s.txns.Add(1) == 1 {
		time.Sleep(2 * time.Minute)
	}
	return s.Store.Txn(ctx, t)
}

func TestImportSkipsExpiredLeasesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := &stalling{Store: replkvtest.Open(t)}
		var text strings.Builder
		for id := range kv.LeaseID(pageLeases + 10) {
			text.WriteString(ttlLines(id+1, fmt.Sprint("k", int(id))))
		}
		importText(t, &Loader{DB: db}, text.String(), Counts{Written: 10, Expired: pageLeases})
		if n := db.txns.Load(); n > 20 {
			t.Errorf("the import has needed %d transactions", n)
		}
	})
}

// Exports of several days, joined into one file, move a key from lease to lease. Each move ends the
// lease that it leaves.
func TestImportOfJoinedExports(t *testing.T) {
	for _, ids := range [][]kv.LeaseID{{7, 8}, {7, 8, 7, 8, 7}} {
		synctest.Test(t, func(t *testing.T) {
			db := replkvtest.Open(t)
			var text strings.Builder
			for _, id := range ids {
				text.WriteString(ttlLines(id, "a"))
			}
			for range 2 {
				importText(t, &Loader{DB: db}, text.String(), Counts{Written: int64(len(ids))})
				if got := leaseOfKey(t, db, "a"); got.ID != ids[len(ids)-1] {
					t.Errorf("after the leases %v: %+v", ids, got)
				}
			}
		})
	}
}

func TestImportNoticeNeedsAGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		importText(t, &Loader{DB: db}, ttlLines(7, "a"), Counts{Written: 1})
		old := strings.NewReplacer(`"wholeTtlMs":3600000,"leaseKind":"ttl",`, "").Replace
		if notes := importText(t, &Loader{DB: db}, old(ttlLines(7, "a")), Counts{Written: 1}); notes != "" {
			t.Errorf("the key has kept its lease, but import says: %s", notes)
		}
		if notes := importText(t, &Loader{DB: db}, old(ttlLines(7, "b")), Counts{Written: 1}); !strings.Contains(notes, "from Grant") {
			t.Errorf("the key has got a granted lease, but import says %q", notes)
		}
	})
}

func TestImportAvoidsUnrelatedLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = 1<<62 + 1
		db := replkvtest.Open(t)
		if _, err := db.Grant(t.Context(), time.Minute, kv.WithLeaseID(id)); err != nil {
			t.Fatal(err)
		}
		for key, origin := range map[string]string{"own": "here", "foreign": "elsewhere", "unknown": ""} {
			text := fmt.Sprintf(`{"key":%q,"value":"","lease":4.611686018427388e+18,"leaseText":"%d","ttl":3600,"cluster":%q}`, key, id, origin)
			l := &Loader{DB: db, Cluster: "here", Notes: io.Discard}
			err := l.Load(t.Context(), Read(strings.NewReader(text), FormatOwn, io.Discard))
			item, getErr := db.Get(t.Context(), key)
			if err := errors.Join(err, getErr); err != nil || item.Lease == 0 || (item.Lease == id) != (key == "own") {
				t.Errorf("%s has lease %d: %v", key, item.Lease, err)
			}
		}
	})
}

// hiddenLeases answers as a server does to a caller that may only write.
type hiddenLeases struct{ kv.Store }

func (hiddenLeases) TimeToLive(context.Context, kv.LeaseID, ...kv.LeaseOption) (kv.LeaseInfo, error) {
	return kv.LeaseInfo{}, kv.ErrPermissionDenied
}

func TestImportWithoutTheRightToLookUpALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Loader{DB: hiddenLeases{replkvtest.Open(t)}, Notes: t.Output(), leases: loadedLeases{began: time.Now()}}
		l.store = marking.New(l.DB, nil, false)
		succeeds(t, l.write(t.Context(), []Record{{Key: "a", lease: 7, ttl: time.Second}}))
		time.Sleep(time.Minute)
		succeeds(t, l.write(t.Context(), []Record{{Key: "b", lease: 7, ttl: time.Second}, {Key: "c"}}))
		if want := (Counts{Written: 2, Expired: 1}); l.counts != want {
			t.Errorf("got %+v, want %+v", l.counts, want)
		}
	})
}
