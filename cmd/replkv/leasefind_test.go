package main

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/leasemove"
	"github.com/replkv/replkv/internal/base/secret"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/member/lease"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestEverySourceKeepsLeases(t *testing.T) {
	sweep.Heavy(t)
	ctx := t.Context()
	file := func(content string) string {
		path := filepath.Join(t.TempDir(), "file")
		succeeds(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	text := secret.Generate()
	authority, _ := secret.Parse(text)
	credential, _ := authority.Issue(secret.Rights{Name: "app", Write: []string{"app/"}, Expires: time.Now().Add(time.Hour)})

	dir := t.TempDir()
	source, err := replkv.Open(replkv.Config{Dir: dir})
	succeeds(t, err)
	defer source.Close()
	users := kv.IndexedTable[string]{Store: kv.Sub(source, "app/"), Prefix: "users/", Indexes: []kv.Index[string]{{Name: "word", Values: strings.Fields}}}
	_, err = users.Set(ctx, "ann", "x y", kv.TTL(time.Hour+time.Millisecond))
	succeeds(t, err)
	granted, err := source.Grant(ctx, time.Hour)
	succeeds(t, err)
	_, err = source.Set(ctx, "app/lock", nil, kv.WithLease(granted))
	succeeds(t, err)
	want := leaseOfKey(t, source, "app/users/ann")
	var backup strings.Builder
	_, err = source.Backup(ctx, &backup)
	succeeds(t, errors.Join(err, source.Close()))

	// into runs a command against a new store, and returns the address of that store.
	into := func(caller string, args ...string) string {
		t.Helper()
		l, addr := listenLocally(t)
		db := openStore(t, replkv.Config{Peers: "a=" + addr, Secret: text, Listener: l})
		out := call(t, 0, "keys written", append(args, "-e", addr, "--secret-file", file(caller))...)
		got := leaseOfKey(t, db, "app/users/ann")
		if got.ID != want.ID || got.TTL != want.TTL || got.Kind != leasemove.Own || !slices.Equal(got.Keys, want.Keys) || strings.Contains(out, "Grant") {
			t.Errorf("got %+v, want %+v: %s", got, want, out)
		}
		if got := leaseOfKey(t, db, "app/lock"); got.ID != granted || got.Kind != leasemove.Granted {
			t.Errorf("the granted lease is %+v", got)
		}
		return addr
	}
	into(text, "import", file(call(t, 0, "", "export", "--dir", dir)))
	addr := into(text, "copy", "--from", file(backup.String()))
	for _, caller := range []string{text, credential} {
		into(caller, "import", file(call(t, 0, "", "export", "app/", "-e", addr, "--secret-file", file(caller))))
	}

	stopped, err := openStopped(dir)
	succeeds(t, err)
	finder := stoppedStore{stopped}.leases(ctx, "")
	succeeds(t, stopped.Close())
	if _, err := finder.find(ctx, []kv.LeaseID{want.ID}); err == nil {
		t.Error("a store that cannot be read reports no error")
	}
}

// The first and the last key share a lease, which ends during the export.
func TestExportFindsLeasesInPages(t *testing.T) {
	sweep.Heavy(t)
	const keys = findItems + 100
	for singles, lists := range map[int64]bool{0: true, findItems: true, math.MaxInt64: false} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			db := replkvtest.Open(t)
			shared, err := db.Grant(ctx, time.Hour)
			succeeds(t, err)
			w := kv.NewBulkWriter(ctx, db)
			for i := range keys {
				succeeds(t, w.Set(fmt.Sprint("k", i), nil, kv.TTL(time.Hour)))
			}
			succeeds(t, errors.Join(w.Set("a", nil, kv.WithLease(shared)), w.Set("z", nil, kv.WithLease(shared)), w.Flush()))
			finder := &remoteLeases{db: replkvtest.Client(t, db), singles: singles}
			defer finder.close()
			n := 0
			for item, err := range withLeases(ctx, db.Scan(ctx, kv.All()), finder) {
				if err != nil || item.info.ID != item.Lease || item.info.TTL != time.Hour || item.info.Kind != leasemove.KindOf(item.Lease != shared) {
					t.Fatalf("%+v, %v", item, err)
				}
				if n == 0 {
					succeeds(t, db.Revoke(ctx, shared))
				}
				n++
			}
			if n != keys+2 || finder.listed != lists {
				t.Errorf("%d lookups allowed: %d keys, listed %v", singles, n, finder.listed)
			}
			finder.db.Close()
			for _, err = range withLeases(ctx, db.Scan(ctx, kv.All()), &remoteLeases{db: finder.db, singles: singles}) {
			}
			if !errors.Is(err, kv.ErrClosed) {
				t.Errorf("with a closed client: %v", err)
			}
		})
	}
}

// interrupted calls meanwhile before it accepts the first bytes.
type interrupted struct {
	text      strings.Builder
	meanwhile func()
}

func (w *interrupted) Write(p []byte) (int, error) {
	if w.text.Len() == 0 {
		w.meanwhile()
	}
	return w.text.Write(p)
}

// A write can end the lease that a key had at the export's revision, although the key lives on.
func TestSlowExportKeepsOverwrittenKey(t *testing.T) {
	sweep.Heavy(t)
	ctx := t.Context()
	text := secret.Generate()
	file := filepath.Join(t.TempDir(), "secret")
	succeeds(t, os.WriteFile(file, []byte(text), 0o600))
	l, addr := listenLocally(t)
	db := openStore(t, replkv.Config{Peers: "a=" + addr, Secret: text, Listener: l})
	w := kv.NewBulkWriter(ctx, db)
	for i := range 10 * listedPerLookup {
		succeeds(t, w.Set(fmt.Sprint("other/", i), nil, kv.TTL(time.Hour)))
	}
	for _, c := range []struct {
		prefix string
		plain  int
	}{{"", 0}, {"app/", 0}, {"app/", 20 * listedPerLookup}} {
		for _, key := range []string{"app/a", "app/b", "app/z"} {
			succeeds(t, w.Set(key, []byte(strings.Repeat("x", findBytes/2)), kv.TTL(time.Hour)))
		}
		for i := range c.plain {
			succeeds(t, w.Set(fmt.Sprint("app/plain", i), nil))
		}
		succeeds(t, w.Flush())
		out := &interrupted{meanwhile: func() {
			_, err := db.Set(ctx, "app/z", nil)
			succeeds(t, err)
		}}
		var notes strings.Builder
		code := run(ctx, []string{"export", c.prefix, "-e", addr, "--secret-file", file}, strings.NewReader(""), out, &notes)
		if code != 0 || !strings.Contains(out.text.String(), `"app/z"`) {
			t.Errorf("%+v: app/z is missing; exit code %d: %s", c, code, &notes)
		}
	}
}

// New leases have higher IDs, so a slow reader of the list always has more of them ahead.
func TestLeaseListEndsBesideWrites(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		var last kv.LeaseID
		addPage := func() {
			ids := make([]kv.LeaseID, lease.MaxIDs)
			for i := range ids {
				last++
				ids[i] = last
			}
			_, err := concurrently(ids, func(id kv.LeaseID) error {
				_, err := db.Grant(ctx, time.Hour, kv.WithLeaseID(id), leasemove.Recreate{Remaining: time.Hour})
				return err
			})
			succeeds(t, err)
		}
		addPage()
		_, err := db.Grant(ctx, time.Hour, kv.WithLeaseID(math.MaxInt64))
		succeeds(t, err)
		state, err := bridge.Of(db).Freeze(ctx)
		succeeds(t, err)
		defer state.Close()
		var seen kv.LeaseID
		for l, err := range bridge.LeasesOf(state).EachLease(ctx) {
			if err != nil || (l.ID != seen+1 && l.ID != math.MaxInt64) {
				t.Fatalf("after lease %d: %+v, %v", seen, l, err)
			}
			seen = l.ID
			if seen == 6*lease.MaxIDs {
				t.Fatal("the list follows the new leases")
			}
			if seen == last {
				addPage()
			}
		}
		if seen != math.MaxInt64 {
			t.Errorf("the list ends at lease %d", seen)
		}
	})
}
