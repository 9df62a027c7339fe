package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func leaseOfKey(t *testing.T, db kv.Store, key string) (info kv.LeaseInfo) {
	t.Helper()
	item, err := db.Get(t.Context(), key)
	succeeds(t, err)
	info, err = db.TimeToLive(t.Context(), item.Lease, kv.WithKeys())
	succeeds(t, err)
	return info
}

func setWithTTL(t *testing.T, db kv.Store, key string, ttl time.Duration) kv.LeaseID {
	t.Helper()
	_, err := db.Set(t.Context(), key, []byte("old"), kv.TTL(ttl))
	succeeds(t, err)
	return leaseOfKey(t, db, key).ID
}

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
		if got.ID != want.ID || got.TTL != want.TTL || got.Kind != kv.LeaseKindTTL || !slices.Equal(got.Keys, want.Keys) || strings.Contains(out, "Grant") {
			t.Errorf("got %+v, want %+v: %s", got, want, out)
		}
		if got := leaseOfKey(t, db, "app/lock"); got.ID != granted || got.Kind != kv.LeaseKindGrant {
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
	if _, err := finder.Find(ctx, []kv.LeaseID{want.ID}); err == nil {
		t.Error("a store that cannot be read reports no error")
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
	for i := range 10 * records.ListedPerLookup {
		succeeds(t, w.Set(fmt.Sprint("other/", i), nil, kv.TTL(time.Hour)))
	}
	for _, c := range []struct {
		prefix string
		plain  int
	}{{"", 0}, {"app/", 0}, {"app/", 20 * records.ListedPerLookup}} {
		for _, key := range []string{"app/a", "app/b", "app/z"} {
			succeeds(t, w.Set(key, []byte(strings.Repeat("x", records.FindBytes/2)), kv.TTL(time.Hour)))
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

// The leases are gone before export can look at them.
func TestExportKeepsKeysWhoseLeaseAWriteHasEnded(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db, flags := reachableStore(t)
	for _, key := range []string{"app/permanent", "app/moved", "app/ended", "app/reborn"} {
		setWithTTL(t, db, key, time.Hour)
	}
	revision, err := db.Revision(ctx)
	succeeds(t, err)
	granted, err := db.Grant(ctx, time.Minute)
	succeeds(t, err)
	succeeds(t, errors.Join(db.Revoke(ctx, leaseOfKey(t, db, "app/ended").ID), db.Revoke(ctx, leaseOfKey(t, db, "app/reborn").ID)))
	for key, lease := range map[string]kv.LeaseID{"app/permanent": 0, "app/moved": granted, "app/reborn": 0} {
		_, err := db.Set(ctx, key, []byte("new"), kv.WithLease(lease))
		succeeds(t, err)
	}
	want := regexp.MustCompile(fmt.Sprintf(`\{"key":"app/moved","value":"old",.*"leaseText":"%d",.*"wholeTtlMs":60000}\n`+
		`\{"key":"app/permanent","value":"old","revision":\d+,"version":1}\n`, granted))
	for _, flags := range [][]string{flags, issueTo(t, flags, "--write", "app/")} {
		out := call(t, 0, "2 keys left out", append([]string{"export", "app/", "--revision", fmt.Sprint(revision)}, flags...)...)
		if !want.MatchString(out) {
			t.Errorf("export = %s, want %s", out, want)
		}
	}
}

func TestCopyFromBackupRenews(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	const oneDay = 24 * time.Hour
	text := secret.Generate()
	authority, _ := secret.Parse(text)
	credential, _ := authority.Issue(secret.Rights{Name: "app", Write: []string{"app/"}, Expires: time.Now().Add(time.Hour)})
	l, addr := listenLocally(t)
	db := openStore(t, replkv.Config{Peers: "a=" + addr, Secret: text, Listener: l})
	id := setWithTTL(t, db, "app/a", oneDay)
	setWithTTL(t, db, "app/b", time.Hour)
	var backup strings.Builder
	_, err := db.Backup(t.Context(), &backup)
	from := filepath.Join(t.TempDir(), "backup")
	caller := filepath.Join(t.TempDir(), "caller")
	succeeds(t, errors.Join(err, os.WriteFile(from, []byte(backup.String()), 0o600)))
	for _, key := range []string{text, credential} {
		succeeds(t, os.WriteFile(caller, []byte(key), 0o600))
		setWithTTL(t, db, "app/a", time.Minute)
		setWithTTL(t, db, "app/b", oneDay)
		call(t, 0, `much later for the key "app/b"`, "copy", "--from", from, "-e", addr, "--secret-file", caller)
		if got := leaseOfKey(t, db, "app/a"); got.ID != id || got.Remaining < 23*time.Hour {
			t.Errorf("app/a has lease %d for %v, want lease %d for about a day", got.ID, got.Remaining, id)
		}
	}
}
