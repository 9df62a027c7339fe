package blob_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// The sizes of the stored format.
const (
	chunkBytes = 256 << 10
	tailBytes  = 4 << 10
	maxChunks  = 32_768
)

const oldKey, newKey = "u7Kd2PqX9wLm4RzT8vBn3JcY6hGs5FaE", "M3xV8tQb5NfZ2kWr9DyH4pLc7SjU6gAe"

// fixture is a bucket in an otherwise empty store. Its helpers fail the test at any error.
type fixture struct {
	*testing.T
	ctx    context.Context
	db     *replkv.DB
	bucket blob.Bucket
	prefix string // of the bucket's keys in db
}

func newFixture(t *testing.T, db *replkv.DB) *fixture {
	return &fixture{T: t, ctx: t.Context(), db: db, bucket: blob.Bucket{Store: db, Prefix: "files/"}, prefix: "files/"}
}

// embedded runs a test in virtual time.
func embedded(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) { test(newFixture(t, replkvtest.Open(t))) })
}

// inEachMode runs a test embedded, through a client, in a Sub, and with encryption.
func inEachMode(t *testing.T, test func(*fixture)) {
	for _, mode := range []string{"embedded", "client", "sub", "encrypted"} {
		t.Run(mode, func(t *testing.T) {
			embedded(t, func(f *fixture) {
				switch mode {
				case "client":
					f.bucket.Store = replkvtest.Client(f, f.db)
				case "sub":
					f.bucket.Store = kv.Sub(f.db, "tenant/")
					f.prefix = "tenant/files/"
				case "encrypted":
					f.bucket = f.withKeys(oldKey)
				}
				test(f)
			})
		})
	}
}

func (f *fixture) withKeys(keys string) blob.Bucket {
	b := f.bucket
	b.Cipher = value(encrypt.New(keys))(f)
	return b
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// value returns a function that returns v, or fails the test.
func value[T any](v T, err error) func(*fixture) T {
	return func(f *fixture) T {
		f.Helper()
		f.must(err)
		return v
	}
}

func errOf[T any](_ T, err error) error { return err }

func (f *fixture) wantErr(err, want error) {
	f.Helper()
	if !errors.Is(err, want) {
		f.Errorf("the error is %v, want %v", err, want)
	}
}

// wantRefusal also requires that the error says that nothing has changed.
func (f *fixture) wantRefusal(err, want error) {
	f.Helper()
	f.wantErr(err, want)
	if kv.OutcomeOf(err) != kv.OutcomeNotDone || errors.Is(err, kv.ErrOutcomeUnknown) {
		f.Errorf("the outcome of %v is %v", err, kv.OutcomeOf(err))
	}
}

func noise(seed byte, size int) []byte {
	data := make([]byte, size)
	rand.NewChaCha8([32]byte{seed}).Read(data)
	return data
}

func (f *fixture) put(name string, data []byte, opts ...kv.SetOption) blob.Info {
	f.Helper()
	return value(f.bucket.Put(f.ctx, name, bytes.NewReader(data), opts...))(f)
}

func (f *fixture) create(name string, opts ...kv.SetOption) blob.Info {
	f.Helper()
	return value(f.bucket.Create(f.ctx, name, opts...))(f)
}

func (f *fixture) append(name string, data []byte) blob.Info {
	f.Helper()
	return value(f.bucket.Append(f.ctx, name, data))(f)
}

func (f *fixture) open(name string) *blob.Reader {
	f.Helper()
	return value(f.bucket.Open(f.ctx, name))(f)
}

func (f *fixture) wantBytes(r io.Reader, want []byte) {
	f.Helper()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
		f.Errorf("read %d bytes, %v; they are not the expected %d", len(got), err, len(want))
	}
}

func (f *fixture) wantBlob(name string, want []byte) {
	f.Helper()
	f.wantBytes(f.open(name), want)
}

// items returns the bucket's items below a prefix, with their full keys.
func (f *fixture) items(below string) (items []kv.Item) {
	f.Helper()
	for item, err := range f.db.Scan(f.ctx, kv.Prefix(f.prefix+below)) {
		f.must(err)
		items = append(items, item)
	}
	return items
}

// restore writes items back, as an import does.
func (f *fixture) restore(items []kv.Item) {
	f.Helper()
	for _, item := range items {
		f.must(errOf(f.db.Set(f.ctx, item.Key, item.Value)))
	}
}

// wantLeft checks how many keys and leases the whole store has.
func (f *fixture) wantLeft(keys, leases int) {
	f.Helper()
	gotKeys, gotLeases := value(f.db.Count(f.ctx, kv.All()))(f), value(f.db.Leases(f.ctx))(f)
	if int(gotKeys) != keys || len(gotLeases) != leases {
		f.Errorf("the store has %d keys and %d leases, want %d and %d", gotKeys, len(gotLeases), keys, leases)
	}
}

func (f *fixture) compact() {
	f.Helper()
	f.must(f.db.Compact(f.ctx, value(f.db.Revision(f.ctx))(f)))
}

// interlude is an empty source that calls a function when it is read.
type interlude func()

func (do interlude) Read([]byte) (int, error) {
	do()
	return 0, io.EOF
}

// interrupted returns a source of data that calls do before its last byte.
func interrupted(data []byte, do func()) io.Reader {
	last := len(data) - 1
	return io.MultiReader(bytes.NewReader(data[:last]), interlude(do), bytes.NewReader(data[last:]))
}

func (f *fixture) unread() io.Reader {
	return interlude(func() { f.Error("the source has been read") })
}

// txnHook replaces the Txn of a store.
type txnHook struct {
	kv.KV
	txn func(context.Context, kv.Txn) (kv.TxnResult, error)
}

func (h txnHook) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) { return h.txn(ctx, t) }

func (f *fixture) withTxn(txn func(context.Context, kv.Txn) (kv.TxnResult, error)) blob.Bucket {
	b := f.bucket
	b.Store = txnHook{b.Store, txn}
	return b
}

var errNoAnswer = &kv.Error{Op: "Txn", Outcome: kv.OutcomeUnknown, Err: context.DeadlineExceeded}

// abandon leaves the upload of a writer that has died after two chunks.
func (f *fixture) abandon(name string, opts ...kv.SetOption) {
	f.Helper()
	dead := false
	b := f.withTxn(func(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
		if dead {
			return kv.TxnResult{}, errNoAnswer
		}
		return f.bucket.Store.Txn(ctx, t)
	})
	f.wantRefusal(errOf(b.Put(f.ctx, name, interrupted(noise(9, 3*chunkBytes), func() { dead = true }), opts...)), context.DeadlineExceeded)
}
