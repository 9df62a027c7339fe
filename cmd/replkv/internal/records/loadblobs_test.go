package records

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

const blobBytes = 6 * 256 << 10

// stepping calls before ahead of each Get, Count and Txn. An error of before fails that call.
type stepping struct {
	*replkv.DB
	before func() error
}

func (s stepping) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if err := s.before(); err != nil {
		return kv.Item{}, err
	}
	return s.DB.Get(ctx, key, opts...)
}

func (s stepping) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	if err := s.before(); err != nil {
		return 0, err
	}
	return s.DB.Count(ctx, r, opts...)
}

func (s stepping) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	if err := s.before(); err != nil {
		return kv.TxnResult{}, err
	}
	return s.DB.Txn(ctx, t)
}

// putLetters stores the blob "a", which repeats one letter.
func putLetters(t *testing.T, db kv.KV, letter string) {
	_, err := blob.Bucket{Store: db}.Put(t.Context(), "a", strings.NewReader(strings.Repeat(letter, blobBytes)))
	if err != nil {
		t.Error(err)
	}
}

// wantLetters checks that the blob "a" is whole, and repeats one of the letters.
func wantLetters(t *testing.T, db kv.KV, letters string) {
	t.Helper()
	r, err := blob.Bucket{Store: db}.Open(t.Context(), "a")
	succeeds(t, err)
	got, err := io.ReadAll(r)
	succeeds(t, err)
	if !bytes.ContainsAny(got[:1], letters) || bytes.Count(got, got[:1]) != blobBytes {
		t.Fatalf("the blob has %d bytes, and begins with %q; want only one of %q", len(got), got[:1], letters)
	}
}

// exportOf returns a line for each key, with the further fields in more.
func exportOf(t *testing.T, db kv.KV, more string) (text string) {
	for item, err := range db.Scan(t.Context(), kv.All()) {
		succeeds(t, err)
		text += fmt.Sprintf(`{"key":%q,"valueBase64":%q%s}`+"\n", item.Key, base64.StdEncoding.EncodeToString(item.Value), more)
	}
	return text
}

// eachStep calls test with a function that imports text, and calls disturb before its first request. It
// repeats that for each later request.
func eachStep(t *testing.T, test func(t *testing.T, db *replkv.DB, load func(text string, disturb func() error) (Counts, error))) {
	for step, reached := int64(1), true; reached && !t.Failed(); step++ {
		synctest.Test(t, func(t *testing.T) {
			db := replkvtest.Open(t)
			var steps atomic.Int64
			test(t, db, func(text string, disturb func() error) (Counts, error) {
				l := Loader{Notes: io.Discard, DB: stepping{db, func() error {
					if steps.Add(1) == step {
						return disturb()
					}
					return nil
				}}}
				err := l.Load(t.Context(), Read(strings.NewReader(text), FormatOwn, io.Discard))
				return l.Counts(), err
			})
			reached = steps.Load() >= step
		})
	}
}

func TestInterruptedImportLeavesAWholeBlob(t *testing.T) {
	eachStep(t, func(t *testing.T, db *replkv.DB, load func(string, func() error) (Counts, error)) {
		putLetters(t, db, "o")
		text := exportOf(t, db, "")
		putLetters(t, db, "n")
		if _, err := load(text, func() error { return errors.New("interrupted") }); err == nil {
			wantLetters(t, db, "o")
		}
		wantLetters(t, db, "on")
		importText(t, &Loader{DB: db}, text, Counts{Written: 7})
		wantLetters(t, db, "o")
		wantCount(t, db, 7)
	})
}

// The Put deletes the chunks that the import has just written again.
func TestImportBesideAPutLeavesAWholeBlob(t *testing.T) {
	eachStep(t, func(t *testing.T, db *replkv.DB, load func(string, func() error) (Counts, error)) {
		putLetters(t, db, "o")
		text := exportOf(t, db, "")
		_, err := load(text, func() error {
			putLetters(t, db, "n")
			return nil
		})
		if err != nil && !errors.Is(err, kv.ErrConflict) {
			t.Fatal(err)
		}
		wantLetters(t, db, "on")
		importText(t, &Loader{DB: db}, text, Counts{Written: 7})
		wantLetters(t, db, "o")
		wantCount(t, db, 7)
	})
}

func TestBlobMayExpireDuringItsImport(t *testing.T) {
	eachStep(t, func(t *testing.T, db *replkv.DB, load func(string, func() error) (Counts, error)) {
		source := replkvtest.Open(t)
		putLetters(t, source, "o")
		text := exportOf(t, source, `,"lease":7,"ttl":5,"wholeTtlMs":5000,"leaseKind":"ttl"`)
		counts, err := load(text, func() error {
			time.Sleep(7 * time.Second)
			return nil
		})
		succeeds(t, err)
		if counts.Expired > 0 {
			wantCount(t, db, 0)
		} else {
			wantLetters(t, db, "o")
		}
	})
}
