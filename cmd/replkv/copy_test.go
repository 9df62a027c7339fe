package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

func setKeys(t *testing.T, db kv.KV, value string, keys ...string) {
	t.Helper()
	for _, key := range keys {
		_, err := db.Set(t.Context(), key, []byte(value))
		succeeds(t, err)
	}
}

func wantValues(t *testing.T, db kv.KV, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for item, err := range db.Scan(t.Context(), kv.All()) {
		succeeds(t, err)
		got[item.Key] = string(item.Value)
	}
	if !maps.Equal(got, want) {
		t.Errorf("the store has %q, want %q", got, want)
	}
}

// presentSources returns the flags that select the store's present data: in its history, and in a
// backup file.
func presentSources(t *testing.T, db *replkv.DB) (history, backup []string) {
	t.Helper()
	revision, err := db.Revision(t.Context())
	succeeds(t, err)
	var data strings.Builder
	_, err = db.Backup(t.Context(), &data)
	succeeds(t, err)
	return []string{"--revision", fmt.Sprint(revision)}, []string{"--from", tempFile(t, data.String())}
}

// changesNothing runs the command, and checks that the store's revision and leases stay the same.
func changesNothing(t *testing.T, db *replkv.DB, code int, want string, args ...string) {
	t.Helper()
	state := func() string {
		revision, err := db.Revision(t.Context())
		succeeds(t, err)
		return fmt.Sprint("revision ", revision, ", leases ", db.Status().Leases)
	}
	before := state()
	call(t, code, want, args...)
	if after := state(); after != before {
		t.Errorf("%q has changed the store from %s to %s", args, before, after)
	}
}

func TestCopyRestoresOneTenant(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	setKeys(t, db, "old", "t/1/b", "t/1/d/e", "t/10/a", "keys/1/a")
	history, backup := presentSources(t, db)
	narrow := issueTo(t, flags, "--write", "t/1/", "--write", "keys/1/")
	for _, flags := range [][]string{slices.Concat(history, flags), slices.Concat(backup, flags), slices.Concat(history, narrow), slices.Concat(backup, narrow)} {
		setKeys(t, db, "new", "t/1/a\x1b\n", "t/1/b", "t/1/c", "t/1/z", "t/10/a", "t/10/b", "keys/1/b")
		_, err := db.Delete(t.Context(), "keys/1/a")
		succeeds(t, err)
		args := append([]string{"copy", "t/1/d/", "t/1/", "keys/1/", "t/1/", "t/1/c/"}, flags...)

		changesNothing(t, db, 0, "put\tkeys/1/a\nput\tt/1/b\nput\tt/1/d/e\n"+
			"delete\tkeys/1/b\ndelete\t\"t/1/a\\x1b\\n\"\ndelete\tt/1/c\ndelete\tt/1/z\n3 keys written, 4 deleted\n",
			append(args, "--delete", "--dry-run")...)
		changesNothing(t, db, 0, "put\tkeys/1/a\n1 keys written, 2 left alone", append(args, "--if-absent", "--dry-run")...)
		changesNothing(t, db, 0, `{"event":"delete","key":"t/1/z","revision":0}`, append(args, "--delete", "--dry-run", "-o", "json")...)

		call(t, 0, "3 keys written\n", args...)
		call(t, 0, "3 keys written, 4 deleted\n", append(args, "--delete")...)
		call(t, 0, "3 keys written\n", append(args, "--delete")...)
		wantValues(t, db, map[string]string{"t/1/b": "old", "t/1/d/e": "old", "keys/1/a": "old", "t/10/a": "new", "t/10/b": "new"})
	}
}

func TestCopyRefusesDangerousPrefixes(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	setKeys(t, db, "old", "t/1/a", "t/10/a")
	history, backup := presentSources(t, db)
	setKeys(t, db, "new", "t/1/b", "t/2/a")
	for _, source := range [][]string{history, backup} {
		for cause, args := range map[string][]string{
			"an empty prefix":               {"--delete"},
			"would match every key":         {"", "--delete"},
			"with --delete":                 {"*", "--delete"},
			`"t/1" would also cover`:        {"t/1", "--delete"},
			"beside other prefixes":         {"t/1/", ""},
			`no key with the prefix "t/2/"`: {"t/1/", "t/2/", "--delete", "--force"},
		} {
			changesNothing(t, db, exitUsage, cause, slices.Concat([]string{"copy"}, args, source, flags)...)
		}
	}
}

func TestCopyIgnoresVariableForDelete(t *testing.T) {
	t.Setenv("REPLKV_DELETE", "true")
	db, flags := reachableStore(t)
	setKeys(t, db, "old", "t/a")
	history, _ := presentSources(t, db)
	setKeys(t, db, "new", "t/b")
	call(t, 0, "1 keys written\n", slices.Concat([]string{"copy", "t/"}, history, flags)...)
}

func TestCopyWithEndedLease(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	setWithTTL(t, db, "t/session", time.Hour)
	history, backup := presentSources(t, db)
	setKeys(t, db, "new", "t/session")
	setWithTTL(t, db, "t/later", time.Hour)
	args := append([]string{"copy", "t/", "--delete"}, flags...)

	const fromHistory = "0 keys written, 1 deleted, 1 left out because their lease has ended\n"
	changesNothing(t, db, 0, fromHistory, slices.Concat(args, history, []string{"--dry-run"})...)
	changesNothing(t, db, 0, "put\tt/session\ndelete\tt/later\n1 keys written, 1 deleted\n", slices.Concat(args, backup, []string{"--dry-run"})...)
	call(t, 0, fromHistory, slices.Concat(args, history)...)
	wantValues(t, db, map[string]string{"t/session": "new"})
	call(t, 0, "1 keys written\n", slices.Concat(args, backup)...)
	if lease := leaseOfKey(t, db, "t/session"); lease.TTL != time.Hour {
		t.Errorf("the key has the lease %+v", lease)
	}
}

func TestCopyDeletesIndexedRecords(t *testing.T) {
	t.Parallel()
	for _, unique := range []bool{false, true} {
		for _, prefix := range []string{"shop/", "shop/users/"} {
			db, flags := reachableStore(t)
			users := wordTable(t, db, unique)
			_, backup := presentSources(t, db)
			for key, word := range map[string]string{"ann": "2", "bob": "3"} {
				_, err := users.Set(t.Context(), key, word)
				succeeds(t, err)
			}
			args := slices.Concat([]string{"copy", prefix, "--delete"}, backup, flags)
			if unique {
				code := map[string]int{"shop/": exitUnknown, "shop/users/": exitUsage}[prefix] // the list of indexes is written first
				call(t, code, "has a unique index", args...)
				_, err := users.Get(t.Context(), "bob")
				succeeds(t, err)
				call(t, 0, "call Rebuild", append(args, "--force")...)
				succeeds(t, users.Rebuild(t.Context()))
			} else {
				call(t, 0, "1 keys written, 1 deleted", args...)
			}
			checkLookups(t, users, fmt.Sprint(args))
			if n, err := users.Count(t.Context(), "word", kv.All()); n != 1 || err != nil {
				t.Errorf("after %q, the index counts %d records, %v; want 1", args, n, err)
			}
		}
	}
}

func TestCopyAndImportLeaveLocksAlone(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	ctx := t.Context()
	session, err := concurrency.NewSession(ctx, db, time.Hour)
	succeeds(t, err)
	defer session.Close(ctx)
	elect := func(name string) *concurrency.Election {
		e := concurrency.NewElection(session, name)
		_, err := e.Campaign(ctx, []byte("10.0.0.1:80"))
		succeeds(t, err)
		return e
	}
	setKeys(t, db, "old", "t/order")
	released := []*concurrency.Election{elect("t/billing"), elect("t/a/workers")} // a queue's worker has such a key, too
	history, backup := presentSources(t, db)
	export := tempFile(t, call(t, 0, "", append([]string{"export", "t/"}, flags...)...))
	for _, e := range released {
		succeeds(t, e.Resign(ctx))
	}
	elect("t/report")
	elect("t/b/workers")
	name := fmt.Sprintf("/%016x", session.Lease())
	for _, args := range [][]string{
		{"import", export},
		slices.Concat([]string{"copy", "t/", "--delete"}, history),
		slices.Concat([]string{"copy", "t/", "--delete", "--force"}, backup),
	} {
		call(t, 0, "1 keys written, 2 left out because they belong to locks", append(args, flags...)...)
		wantValues(t, db, map[string]string{"t/order": "old", "t/report" + name: "10.0.0.1:80", "t/b/workers" + name: "10.0.0.1:80"})
	}
}

func TestCopyKeepsTheWorkerOfARunningJob(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	mails := queue.Queue[string]{Store: db, Prefix: "t/mails/"}
	_, err := mails.Enqueue(t.Context(), "old")
	succeeds(t, err)
	var backup []string
	first, stop := context.WithCancel(t.Context())
	mails.Work(first, 1, func(context.Context, *queue.Job[string]) error {
		defer stop()
		_, backup = presentSources(t, db)
		return nil
	})
	call(t, 0, "", slices.Concat([]string{"copy", "t/"}, backup, flags)...)
	if n, err := db.Count(t.Context(), kv.Prefix("t/mails/workers/")); n != 1 || err != nil {
		t.Errorf("the queue has %d workers, want the one that ran the job: %v", n, err)
	}
}

func TestCopyRestoresQueue(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	mails := queue.Queue[string]{Store: db, Prefix: "t/mails/"}
	id, err := mails.Enqueue(t.Context(), "old", queue.Delay(time.Hour))
	succeeds(t, err)
	want, err := mails.Counts(t.Context())
	succeeds(t, err)
	_, backup := presentSources(t, db)
	succeeds(t, mails.Cancel(t.Context(), id))
	_, err = mails.Enqueue(t.Context(), "new")
	succeeds(t, err)
	call(t, 0, "deleted", slices.Concat([]string{"copy", "t/", "--delete"}, backup, flags)...)
	if got, err := mails.Counts(t.Context()); got != want || err != nil {
		t.Errorf("the queue has %+v, %v; want %+v", got, err, want)
	}
}
