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

func TestCopyDeletesBesideWritersOfBlobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, db := replkvtest.Open(t), replkvtest.Open(t)
		_, err := source.Set(t.Context(), "other", nil)
		succeeds(t, err)
		files := blob.Bucket{Store: db}
		putLetters(t, db, "o")
		r, w := io.Pipe()
		uploaded := make(chan error, 1)
		go func() {
			_, err := files.Put(t.Context(), "a", r)
			r.Close()
			uploaded <- err
		}()
		third := strings.Repeat("u", blobBytes/3)
		io.WriteString(w, third)
		began, err := db.Revision(t.Context())
		succeeds(t, err)
		io.WriteString(w, third)
		putLetters(t, db, "n") // the head is older than the copy, and its chunks are newer

		c := Copier{
			Loader:   Loader{DB: db, Notes: io.Discard, Progress: func(Counts) {}},
			Source:   source,
			Prefixes: []string{""},
			Delete:   true,
			Began:    began,
		}
		succeeds(t, c.Copy(t.Context()))
		if _, err := files.Stat(t.Context(), "a"); !errors.Is(err, kv.ErrNotFound) {
			t.Errorf("Stat returns %v, want the blob deleted", err)
		}
		io.WriteString(w, third)
		w.Close()
		if err := <-uploaded; err != nil {
			t.Errorf("the upload has failed: %v", err)
		}
		wantCount(t, db, 8) // the other key, and the upload's head and chunks
		wantLetters(t, db, "u")
	})
}

func TestOtherKeysAreNotTakenForThoseOfBlobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "EDILLYZKOUWXLUVSRIPVGL3ZUB"
		c, db := newCopier(t, 1)
		lease, err := db.Grant(t.Context(), time.Hour)
		succeeds(t, err)
		set := func(s kv.KV, key, letter string, opts ...kv.SetOption) {
			_, err := s.Set(t.Context(), key, []byte(strings.Repeat(letter, 100)), opts...)
			succeeds(t, err)
		}
		set(c.Source, "t/topic/"+id+"/0000000000000001", "o")
		set(db, "t/topic/"+id+"/0000000000000001", "n")
		set(db, "t/topic/"+id+"/0000000000000002", "n")
		set(db, "t/menu/"+id, "n")
		set(db, "t/admin/ann", "n")
		set(db, fmt.Sprintf("t/sync/%s/%016x", id, int64(lease)), "n", kv.WithLease(lease))
		c.Began, err = db.Revision(t.Context())
		succeeds(t, err)
		succeeds(t, c.Copy(t.Context()))
		if want := (Counts{Written: 2, Deleted: 3}); c.Counts() != want {
			t.Errorf("got %+v, want %+v", c.Counts(), want)
		}
		wantCount(t, db, 3) // the source's keys, and the lock
	})
}

// pruner returns a Copier that deletes all present keys of db, and writes the key "other".
func pruner(t *testing.T, db *replkv.DB) *Copier {
	c := &Copier{
		Loader:   Loader{DB: db, Notes: io.Discard, Progress: func(Counts) {}},
		Source:   replkvtest.Open(t),
		Prefixes: []string{""},
		Delete:   true,
	}
	_, err := c.Source.Set(t.Context(), "other", nil)
	succeeds(t, err)
	c.Began, err = db.Revision(t.Context())
	succeeds(t, err)
	return c
}

func TestCopyKeepsAnUploadWhoseChunksAreNewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		var c *Copier
		writes := 0
		putLetters(t, beforeTxn{db, func(kv.Txn) {
			switch writes++; writes {
			case 2: // the first write has stored the marker
				c = pruner(t, db)
			case 5:
				succeeds(t, c.Copy(t.Context()))
			}
		}}, "u")
		wantLetters(t, db, "u")
		wantCount(t, db, 8)
	})
}

type beforeTxn struct {
	*replkv.DB
	do func(kv.Txn)
}

func (s beforeTxn) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	s.do(t)
	return s.DB.Txn(ctx, t)
}

// Sweep deletes the chunks of a stale upload without touching a head.
func TestImportWritesNoHeadAfterItsChunksAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, db := replkvtest.Open(t), replkvtest.Open(t)
		putLetters(t, source, "o")
		l := Loader{Notes: io.Discard, DB: beforeTxn{db, func(txn kv.Txn) {
			for _, op := range txn.Then {
				if key, _ := op.Range.Single(); key == "n/a" {
					if _, err := db.DeleteRange(t.Context(), kv.Prefix("c/")); err != nil {
						t.Error(err)
					}
				}
			}
		}}}
		err := l.Load(t.Context(), Read(strings.NewReader(exportOf(t, source, "")), FormatOwn, io.Discard))
		if !errors.Is(err, kv.ErrConflict) {
			t.Errorf("Load returns %v, want a conflict", err)
		}
		wantCount(t, db, 0)
	})
}

// An interrupted import can leave chunks without a head.
func TestImportWritesNoHeadOverChunksOfAnotherContinuation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, db := replkvtest.Open(t), replkvtest.Open(t)
		files := blob.Bucket{Store: source}
		info, err := files.Create(t.Context(), "log")
		succeeds(t, err)
		_, err = files.Append(t.Context(), "log", make([]byte, 6000))
		succeeds(t, err)
		folder := "c/" + info.ID + "/"
		_, err = db.Set(t.Context(), keyAt(folder, 5000), []byte(strings.Repeat("x", 5000)))
		succeeds(t, err)
		text := exportOf(t, source, "")
		l := Loader{DB: db, Notes: io.Discard}
		err = l.Load(t.Context(), Read(strings.NewReader(text), FormatOwn, io.Discard))
		if !errors.Is(err, kv.ErrConflict) || !strings.Contains(err.Error(), "del --prefix") {
			t.Fatalf("Load returns %v, want a conflict with advice", err)
		}
		_, err = db.DeleteRange(t.Context(), kv.Prefix(folder))
		succeeds(t, err)
		importText(t, &Loader{DB: db}, text, Counts{Written: 2})
	})
}

func TestCopyDoesNotReadEachKeyThatItDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 3000
		db := replkvtest.Open(t)
		w := kv.NewBulkWriter(t.Context(), db)
		for i := range keys {
			succeeds(t, w.Set(fmt.Sprint("session/", i), nil))
		}
		succeeds(t, w.Flush())
		var requests atomic.Int64
		c := pruner(t, db)
		c.DB = stepping{db, func() error {
			requests.Add(1)
			return nil
		}}
		succeeds(t, c.Copy(t.Context()))
		wantCount(t, db, 1)
		if n := requests.Load(); n > keys/20 {
			t.Errorf("the copy has made %d requests for %d keys", n, keys)
		}
	})
}
