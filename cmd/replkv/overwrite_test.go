package main

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
)

// wordTable returns the table shop/users/, whose records are indexed by their JSON text.
func wordTable(t *testing.T, db kv.KV, unique bool) kv.IndexedTable[any] {
	t.Helper()
	word := kv.Index[any]{Name: "word", Unique: unique, Values: func(v any) []string { return []string{fmt.Sprint(v)} }}
	users := kv.IndexedTable[any]{Store: kv.Sub(db, "shop/"), Prefix: "users/", Indexes: []kv.Index[any]{word}}
	_, err := users.Set(t.Context(), "ann", "1")
	succeeds(t, err)
	return users
}

// checkLookups compares the index with the records, before and after Build.
func checkLookups(t *testing.T, users kv.IndexedTable[any], after string) {
	t.Helper()
	ctx := t.Context()
	for range 2 {
		var want, got []string
		for e, err := range users.Scan(ctx, kv.All()) {
			succeeds(t, err)
			want = append(want, e.Key)
		}
		n, err := users.Count(ctx, "word", kv.All())
		succeeds(t, err)
		for e, err := range users.Find(ctx, "word", kv.All()) {
			succeeds(t, err)
			got = append(got, e.Key)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) || int(n) != len(want) {
			t.Errorf("after %s, the index counts %d and finds %q, want %q", after, n, got, want)
		}
		succeeds(t, users.Build(ctx))
	}
	for problem, err := range users.Verify(ctx) {
		t.Errorf("after %s and Build, Verify reports %+v, %v", after, problem, err)
	}
}

func tempFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	writeFile(t, name, text)
	return name
}

func issueTo(t *testing.T, flags []string, rights ...string) []string {
	t.Helper()
	out := call(t, 0, "", append([]string{"secret", "issue", "shop", "--secret-file", flags[3]}, rights...)...)
	credential, _, _ := strings.Cut(out, "\n")
	return []string{"-e", flags[1], "--secret-file", tempFile(t, credential)}
}

func TestWritesKeepLookupsRight(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	for _, flags := range [][]string{flags, issueTo(t, flags, "--write", "shop/")} {
		users := wordTable(t, db, false)
		whole := tempFile(t, call(t, 0, "", append([]string{"export", "shop/"}, flags...)...))
		revision, err := db.Revision(t.Context())
		succeeds(t, err)
		for _, c := range []struct {
			args []string
			code int
		}{
			{[]string{"set", "shop/users/ann", "2"}, 0},
			{[]string{"set", "shop/users/ann", "3", "--if-absent"}, exitConflict},
			{[]string{"set", "shop/users/bob", "1", "--if-absent", "--ttl", "1h"}, 0},
			{[]string{"set", "shop/users/bob", "2", "--keep-ttl"}, 0},
			{[]string{"add", "shop/users/bob", "1"}, 0},
			{[]string{"add", "shop/users/eve", "1", "--ttl", "1h"}, 0},
			{[]string{"import", whole}, 0},
			{[]string{"del", "shop/users/ann"}, 0},
			{[]string{"del", "shop/users/ann"}, exitNotFound},
			{[]string{"copy", "shop/users/", "--revision", fmt.Sprint(revision), "--if-absent"}, 0},
			{[]string{"txn", "if exists shop/x", "set shop/users/cy 1", "else", "set shop/users/di 1", "del shop/users/bob"}, exitConflict},
			{[]string{"txn", "del --prefix shop/users/d*", "add shop/users/cy 5", "get shop/users/cy"}, 0},
			{[]string{"import", tempFile(t, `{"key":"shop/users/fay","value":"7","ttl":60} {"key":"shop/users/cy","value":"8"}`)}, 0},
			{[]string{"del", "--prefix", "shop/us*"}, 0},
		} {
			if out := call(t, c.code, "", append(c.args, flags...)...); strings.Contains(out, "warning") {
				t.Errorf("%q prints %q", c.args, out)
			}
			checkLookups(t, users, fmt.Sprint(c.args))
		}
	}
}

func TestMarkEndsWithItsRecord(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	wordTable(t, db, false)
	for _, args := range [][]string{{"set", "shop/users/bob", "1", "--ttl", "1h"}, {"set", "shop/users/bob", "2", "--keep-ttl"}, {"add", "shop/users/bob", "1", "--ttl", "1m"}} {
		call(t, 0, "", append(args, flags...)...)
		want := []string{"shop/_index/users/marks/word/bob", "shop/users/bob"}
		if lease := leaseOfKey(t, db, "shop/users/bob"); !slices.Equal(lease.Keys, want) || lease.TTL != time.Hour {
			t.Errorf("after %q, the lease is %+v; want 1h and the keys %q", args, lease, want)
		}
	}
}

func TestUniqueIndexNeedsForce(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	users := wordTable(t, db, true)
	rows := tempFile(t, call(t, 0, "", append([]string{"export", "shop/_index/users/rows/"}, flags...)...))
	for _, args := range [][]string{
		{"set", "shop/users/bob", "2"},
		{"add", "shop/users/cy", "3"},
		{"txn", "set shop/other 1", "set shop/users/di 4"},
		{"import", tempFile(t, `{"key":"shop/users/eve","value":"5","ttl":60}`)},
		{"del", "shop/users/ann"},
		{"import", rows},
		{"del", "--prefix", "shop/u*"},
	} {
		before, err := db.Revision(t.Context())
		succeeds(t, err)
		out := call(t, exitUsage, "table shop/users/ has a unique index", append(args, flags...)...)
		if after, err := db.Revision(t.Context()); after != before || err != nil {
			t.Errorf("%q has changed the store (%v): %s", args, err, out)
		}
		call(t, 0, "call Rebuild", slices.Concat(args, flags, []string{"--force"})...)
		succeeds(t, users.Rebuild(t.Context()))
	}
	wordTable(t, db, true)
	call(t, exitConflict, "", append([]string{"txn", "if absent shop/users/ann", "set shop/users/ann 2"}, flags...)...)
	call(t, exitNotFound, "", append([]string{"del", "shop/users/none"}, flags...)...)
	call(t, 0, "", append([]string{"del", "--prefix", "shop/"}, flags...)...) // with its indexes
}

// The list of indexes is written pages before the last record.
func TestExportWithItsIndexesImportsWhole(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	users := wordTable(t, db, true)
	w := users.BulkWriter(t.Context())
	for i := range 1100 { // more leases than a page has
		succeeds(t, w.Set(fmt.Sprint("u", i), fmt.Sprint("v", i), kv.TTL(time.Hour)))
	}
	succeeds(t, w.Flush())
	text := call(t, 0, "", append([]string{"export"}, flags...)...)
	db, flags = reachableStore(t)
	for range 2 {
		call(t, 0, fmt.Sprintf("%d keys written\n", strings.Count(text, "\n")), append([]string{"import", tempFile(t, text)}, flags...)...)
		call(t, 0, "ready", append([]string{"index", "ls"}, flags...)...)
	}
	users.Store = kv.Sub(db, "shop/")
	checkLookups(t, users, "the import")
}

func TestMarksNeedRights(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	wordTable(t, db, false)
	flags = issueTo(t, flags, "--write", "shop/users/", "--read", "shop/")
	call(t, exitUsage, "also writes marks below shop/_index/users/", append([]string{"set", "shop/users/bob", "1"}, flags...)...)
	call(t, 0, "call Rebuild", append([]string{"set", "shop/users/bob", "1", "--force"}, flags...)...)
}

func TestPlainTextDoesNotReplaceEncryptedValue(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	cipher, err := encrypt.New(secret.Generate())
	succeeds(t, err)
	encrypted := string(cipher.Encrypt([]byte("password")))
	setKeys(t, db, "plain", "a", "k", "z")
	history, backup := presentSources(t, db)
	export := tempFile(t, call(t, 0, "", append([]string{"export"}, flags...)...))
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"set", "k", "plain"}, exitUsage, encrypted},
		{[]string{"set", "k", "plain", "--if-absent"}, exitConflict, encrypted},
		{[]string{"set", "k", "plain", "--force"}, 0, "plain"},
		{[]string{"set", "k", encrypted + "x"}, 0, encrypted + "x"},
		{[]string{"txn", "set k plain"}, exitUsage, encrypted},
		{[]string{"txn", "if absent k", "set k plain"}, exitConflict, encrypted},
		{[]string{"txn", "set k plain", "--force"}, 0, "plain"},
		{[]string{"import", export}, exitUsage, encrypted},
		{[]string{"import", export, "--if-absent"}, 0, encrypted},
		{[]string{"import", export, "--force"}, 0, "plain"},
		{[]string{"import", tempFile(t, `{"key":"a","value":""} {"key":"z","value":""}`)}, 0, encrypted},
		{[]string{"import", tempFile(t, `{"key":"z","value":""} {"key":"k","value":""}`)}, exitUsage, encrypted},
		{append([]string{"copy"}, history...), exitUsage, encrypted},
		{append([]string{"copy", "--dry-run"}, backup...), exitUsage, encrypted},
		{append([]string{"copy", "--force"}, backup...), 0, "plain"},
	} {
		_, err := db.Set(t.Context(), "k", []byte(encrypted))
		succeeds(t, err)
		call(t, c.code, "", append(c.args, flags...)...)
		if item, err := db.Get(t.Context(), "k"); err != nil || string(item.Value) != c.want {
			t.Errorf("after %q, the value is %q (%v), want %q", c.args, item.Value, err, c.want)
		}
	}
	setKeys(t, db, encrypted, "k")
	changesNothing(t, db, exitUsage, "k has an encrypted value", append([]string{"import", export}, issueTo(t, flags, "--write", "k*", "--write", "a*")...)...)
}

func TestSetKeepsOrReportsTTL(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	lease := setWithTTL(t, db, "k", time.Hour)
	out := call(t, 0, "", append([]string{"set", "k", "new", "--keep-ttl"}, flags...)...)
	if got := leaseOfKey(t, db, "k"); got.ID != lease {
		t.Errorf("the key has lease %d, want %d", got.ID, lease)
	}
	out += call(t, 0, "", append([]string{"set", "k", "new", "--ttl", "1m"}, flags...)...)
	call(t, exitUsage, "contradicts", append([]string{"set", "k", "new", "--ttl", "1m", "--keep-ttl"}, flags...)...)
	call(t, 0, "removed the TTL of k", append([]string{"set", "k", "new"}, flags...)...)
	out += call(t, 0, "", append([]string{"set", "k", "newer"}, flags...)...)
	if strings.Contains(out, "TTL") {
		t.Errorf("a write that has removed no TTL says so: %s", out)
	}
	setWithTTL(t, db, "k", time.Hour)
	call(t, 0, "removed the TTL of k", append([]string{"txn", "set k new"}, flags...)...)
}

// removesFile is an output that deletes a file when it gets the result.
type removesFile string

func (name removesFile) Write(p []byte) (int, error) { return len(p), os.Remove(string(name)) }

// A key may come from a named pipe, on which a second read would block.
func TestIndexCheckDoesNotReadTheKeyAgain(t *testing.T) {
	db, flags := reachableStore(t)
	wordTable(t, db, true)
	dir := filepath.Join(t.TempDir(), "pem")
	call(t, 0, "", "secret", "issue", "shop", "--write", "shop/", "--pem", dir, "--secret-file", flags[3])
	key := dir + "/client.key"
	args := []string{"set", "shop/users/ann", "2", "--force", "-e", flags[1], "--ca", dir + "/ca.crt", "--cert", dir + "/client.crt", "--key", key}
	var notes strings.Builder
	if code := run(t.Context(), args, strings.NewReader(""), removesFile(key), &notes); code != 0 || !strings.Contains(notes.String(), "Rebuild") {
		t.Errorf("exit code %d and %q, want 0 and a warning", code, &notes)
	}
}

// The values exceed what one transaction may compare.
func TestTxnDownloadsNoOldValues(t *testing.T) {
	t.Parallel()
	text := secret.Generate()
	inner, addr := listenLocally(t)
	listener := &countingListener{Listener: inner}
	db := openStore(t, replkv.Config{
		Peers:    "a=" + addr,
		Secret:   text,
		Listener: listener,
	})
	users := wordTable(t, db, false)
	const valueBytes = 900 << 10
	args := []string{"txn", "-e", addr, "--secret-file", tempFile(t, text)}
	for i := range 40 {
		key := fmt.Sprint("large/", i)
		_, err := db.Set(t.Context(), key, bytes.Repeat([]byte{0xff}, valueBytes))
		succeeds(t, err)
		args = append(args, "set "+key+" small")
	}
	for _, name := range []string{"bob", "eve"} {
		_, err := db.Set(t.Context(), "shop/users/"+name, make([]byte, valueBytes))
		succeeds(t, err)
		args = append(args, "del shop/users/"+name)
	}
	_, err := db.Set(t.Context(), "large/17", []byte(sealed.Magic+"rest"), kv.TTL(time.Hour))
	succeeds(t, err)

	call(t, exitUsage, "large/17 has an encrypted value", args...)
	out := call(t, 0, "removed the TTL of large/17", append(args, "--force")...)
	if n := strings.Count(out, "warning"); n != 1 {
		t.Errorf("there are %d warnings, want 1: %s", n, out)
	}
	if sent := listener.sent.Load(); sent >= valueBytes {
		t.Errorf("the member has sent %d bytes, want less than one value", sent)
	}
	checkLookups(t, users, "the transaction")
}

// countingListener counts the bytes that its connections send.
type countingListener struct {
	net.Listener
	sent atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countingConn{conn, &l.sent}, nil
}

type countingConn struct {
	net.Conn
	sent *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.sent.Add(int64(len(p)))
	return c.Conn.Write(p)
}
