package blob_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

func TestStoredKeys(t *testing.T) {
	embedded(t, func(f *fixture) {
		describe := func(id string) (lines []string) {
			for _, item := range f.items("") {
				lines = append(lines, strings.ReplaceAll(fmt.Sprintf("%s %.150s", item.Key, item.Value), id, "ID"))
			}
			return lines
		}
		want := func(id string, want ...string) {
			f.Helper()
			if got := describe(id); !slices.Equal(got, want) {
				f.Errorf("the keys are\n%q, want\n%q", got, want)
			}
		}
		time.Sleep(time.Until(time.Date(2000, 1, 1, 1, 0, 0, 0, time.UTC)))
		chunk := strings.Repeat("x", 150)

		id := f.create("a/b", kv.TTL(time.Hour)).ID
		f.append("a/b", []byte("\n"))
		want(id, `files/n/a/b {"chunked":false,"id":"ID","size":1,"modified":"2000-01-01T01:00:00Z","growing":true,"chunks":0}`+"\n\n")
		f.must(f.bucket.Delete(f.ctx, "a/b"))

		source := interrupted(bytes.Repeat([]byte("x"), chunkBytes+2), func() {
			id = strings.TrimPrefix(f.items("u/")[0].Key, "files/u/")
			want(id, "files/c/ID/0000000000040000 "+chunk, "files/u/ID n/a/b", "files/u/ID/alive ")
		})
		f.must(errOf(f.bucket.Put(f.ctx, "a/b", source)))
		want(id, "files/c/ID/0000000000040000 "+chunk, `files/n/a/b {"chunked":true,"id":"ID","size":262146,"modified":"2000-01-01T01:00:00Z","chunks":1}`+"\nxx")
	})
}

func TestInfoSurvivesJSON(t *testing.T) {
	embedded(t, func(f *fixture) {
		info := f.create("log", kv.TTL(time.Hour))
		var decoded blob.Info
		if f.must(json.Unmarshal(value(json.Marshal(info))(f), &decoded)); decoded != info {
			f.Errorf("%+v has become %+v", info, decoded)
		}
	})
}

func TestList(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		want := []blob.Info{f.put("n/2", noise(1, chunkBytes)), f.create("n/1")}
		f.put("n/0", nil)
		f.put("other", nil)
		f.abandon("n/3")
		var got []blob.Info
		for info, err := range f.bucket.List(f.ctx, kv.Prefix("n/"), kv.Reverse(), kv.Limit(2)) {
			f.must(err)
			got = append(got, info)
		}
		if !slices.Equal(got, want) {
			f.Errorf("List yields %+v, want %+v", got, want)
		}
	})
}

// useFully calls each method, and leaves no blob behind.
func (f *fixture) useFully() {
	f.Helper()
	data := noise(1, 2*chunkBytes)
	f.abandon("lost")
	time.Sleep(61 * time.Second)
	f.put("file", data, kv.TTL(time.Hour))
	f.put("file", data)
	f.wantBlob("file", data)
	f.create("log")
	f.append("log", data)
	f.must(errOf(f.bucket.Finish(f.ctx, "log")))
	f.follow(f.open("log"))(data, nil)
	for info, err := range f.bucket.List(f.ctx, kv.All()) {
		f.must(err)
		f.must(f.bucket.Delete(f.ctx, info.Name))
	}
	f.must(f.bucket.Sweep(f.ctx))
}

func TestNeighboursAreLeftAlone(t *testing.T) {
	for _, prefix := range []string{"", "tenants/1", "tenants/1/"} {
		embedded(t, func(f *fixture) {
			lock := value(concurrency.Acquire(f.ctx, f.db, prefix+"lock", concurrency.LockConfig{}))(f)
			defer lock.Release(f.ctx)
			f.must(errOf(kv.Table[string]{Store: f.db, Prefix: prefix + "users/"}.Set(f.ctx, "ann", "n/file")))
			f.bucket.Prefix = "tenants/10" + strings.TrimPrefix(prefix, "tenants/1")
			f.put("file", noise(2, chunkBytes))
			f.prefix = ""
			before := f.items("")

			f.bucket.Prefix = prefix
			f.useFully()
			same := func(a, b kv.Item) bool { return a.Key == b.Key && a.ModRevision == b.ModRevision }
			if after := f.items(""); !slices.EqualFunc(before, after, same) {
				f.Errorf("a bucket at %q has changed other keys: there were %d, and are %d", prefix, len(before), len(after))
			}
		})
	}
}

func TestEncryption(t *testing.T) {
	embedded(t, func(f *fixture) {
		keyless, data := f.bucket, bytes.Repeat([]byte("private "), chunkBytes/8+10)
		f.bucket = f.withKeys(oldKey)
		f.put("file", data)
		f.create("log")
		f.append("log", data[:100])
		for _, item := range f.items("") {
			if bytes.Contains(item.Value, []byte("private")) {
				f.Errorf("%s is not encrypted", item.Key)
			}
		}
		for _, b := range []blob.Bucket{keyless, f.withKeys(newKey)} {
			f.wantErr(errOf(b.Open(f.ctx, "file")), encrypt.ErrWrongKey)
			f.wantRefusal(errOf(b.Append(f.ctx, "log", data)), encrypt.ErrWrongKey)
			f.must(errOf(b.Stat(f.ctx, "file")))
		}

		ciphertext := f.bucket.Cipher.Encrypt(data)
		f.bucket = keyless
		for _, size := range []int{100, len(ciphertext)} { // in the tail, and in a chunk
			f.put("file", ciphertext[:size])
			f.wantBlob("file", ciphertext[:size])
		}
	})
}

func TestReplacingTheKeyAsTheManualSays(t *testing.T) {
	embedded(t, func(f *fixture) {
		data := noise(1, 2*chunkBytes+10)
		f.put("plain", data)
		f.bucket = f.withKeys(oldKey)
		lease := f.put("expiring", data, kv.TTL(time.Hour)).Lease

		f.bucket = f.withKeys(newKey + "," + oldKey + ",plain")
		f.must(reencrypt(f.ctx, f.bucket))
		f.bucket = f.withKeys(newKey)
		f.wantBlob("plain", data)
		f.wantBlob("expiring", data)
		if got := f.open("expiring").Info.Lease; got != lease {
			f.Errorf("the lease has changed from %d to %d", lease, got)
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// hollow stores each chunk without its bytes, so that a blob of 8 GiB fits into memory.
func (f *fixture) hollow() blob.Bucket {
	return f.withTxn(func(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
		if len(t.Then[0].Value) == chunkBytes {
			t.Then[0].Value = nil
		}
		return f.db.Txn(ctx, t)
	})
}

func TestLargestBlob(t *testing.T) {
	sweep.Alone(t, "it reads 24 GiB of zeros")
	embedded(t, func(f *fixture) {
		const largest = maxChunks * chunkBytes
		f.bucket.Prefix = strings.Repeat("p", 400) // the longest that docs/limits.md allows
		f.wantRefusal(errOf(f.hollow().Put(f.ctx, "file", zeros{})), kv.ErrTooLarge)
		f.wantLeft(0, 0)

		f.must(errOf(f.hollow().Put(f.ctx, "file", io.LimitReader(zeros{}, largest))))
		f.must(errOf(f.hollow().Put(f.ctx, "file", io.LimitReader(zeros{}, largest), kv.TTL(time.Minute))))
		f.wantLeft(maxChunks+1, 1)
		time.Sleep(2 * time.Minute)
		f.wantLeft(0, 0)
	})
}
