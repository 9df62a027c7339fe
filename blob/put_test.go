package blob_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/internal/testkit/stale"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestSizesAtTheBoundaries(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		for _, c := range []struct{ size, chunks int }{
			{0, 0}, {tailBytes, 0}, {tailBytes + 1, 1}, {chunkBytes, 1}, {chunkBytes + tailBytes, 1}, {chunkBytes + tailBytes + 1, 2}, {1, 0},
		} {
			data := noise(byte(c.size), c.size)
			info := value(f.bucket.Put(f.ctx, "file", iotest.DataErrReader(bytes.NewReader(data))))(f)
			if stat := value(f.bucket.Stat(f.ctx, "file"))(f); stat != info || info.Size != int64(c.size) || !info.Modified.Equal(time.Now()) {
				f.Errorf("Put of %d bytes returns %+v, and Stat %+v", c.size, info, stat)
			}
			f.wantBlob("file", data)
			f.wantLeft(1+c.chunks, 0)
		}
	})
}

func TestBadNamesChangeNothing(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		longest := strings.Repeat("x", 4094-len(f.bucket.Prefix))
		for name, want := range map[string]error{"": kv.ErrInvalidArgument, longest + "x": kv.ErrTooLarge, strings.Repeat("x", 1<<17): kv.ErrTooLarge} {
			f.wantEachMethodRefuses(name, want)
		}
		f.wantLeft(0, 0)
		f.put(longest[len(f.prefix)-len(f.bucket.Prefix):], noise(1, chunkBytes)) // a Sub makes the key longer
	})
}

func (f *fixture) wantEachMethodRefuses(name string, want error) {
	f.Helper()
	b := f.bucket
	for _, err := range []error{
		errOf(b.Put(f.ctx, name, f.unread())),
		errOf(b.Create(f.ctx, name)),
		errOf(b.Append(f.ctx, name, []byte("x"))),
		errOf(b.Finish(f.ctx, name)),
		errOf(b.Open(f.ctx, name)),
		errOf(b.Stat(f.ctx, name)),
		b.Delete(f.ctx, name),
	} {
		f.wantRefusal(err, want)
	}
}

func TestLowMaxKeyBytesRefusesBeforeTheUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, c *replkv.Config) { c.MaxKeyBytes = 100 })).DB(0))
		source := io.MultiReader(bytes.NewReader(noise(1, chunkBytes)), f.unread())
		f.wantRefusal(errOf(f.bucket.Put(f.ctx, strings.Repeat("x", 100), source)), kv.ErrTooLarge)
		f.wantLeft(0, 0)
	})
}

func TestBadOptionsChangeNothing(t *testing.T) {
	embedded(t, func(f *fixture) {
		for _, opts := range [][]kv.SetOption{{kv.KeepLease()}, {kv.ReturnPrevTo(new(kv.Item))}, {kv.TTL(0)}, {kv.TTL(time.Hour), kv.WithLease(1)}} {
			f.wantRefusal(errOf(f.bucket.Put(f.ctx, "file", f.unread(), opts...)), kv.ErrInvalidArgument)
		}
		for _, size := range []int{1, 2 * chunkBytes} {
			f.wantRefusal(errOf(f.bucket.Put(f.ctx, "file", bytes.NewReader(noise(1, size)), kv.WithLease(77))), kv.ErrLeaseNotFound)
		}
		f.wantLeft(0, 0)
	})
}

func TestForeignKeysAreLeftAlone(t *testing.T) {
	embedded(t, func(f *fixture) {
		for _, foreign := range []string{"", "text", `{"id":"42","size":3}`, `{"id":"42","chunked":true}`} {
			revision := value(f.db.Set(f.ctx, "files/n/a", []byte(foreign)))(f)
			f.wantEachMethodRefuses("a", kv.ErrUndecodable)
			if now := value(f.db.Revision(f.ctx))(f); now != revision {
				f.Errorf("a method has changed %q", foreign)
			}
		}
		f.put("b", nil)
		var got []string
		for info, err := range f.bucket.List(f.ctx, kv.All()) {
			got = append(got, fmt.Sprint(info.Name, errors.Is(err, kv.ErrUndecodable)))
		}
		if !slices.Equal(got, []string{"true", "bfalse"}) {
			f.Errorf("List yields %q", got)
		}
	})
}

func TestFailedSourceLeavesThePreviousVersion(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		f.put("file", []byte("previous"))
		for _, size := range []int{0, tailBytes + 1, chunkBytes, 2*chunkBytes + 1} {
			for _, opts := range [][]kv.SetOption{nil, {kv.TTL(time.Hour)}} {
				source := io.MultiReader(bytes.NewReader(noise(1, size)), iotest.ErrReader(io.ErrUnexpectedEOF))
				f.wantRefusal(errOf(f.bucket.Put(f.ctx, "file", source, opts...)), io.ErrUnexpectedEOF)
				f.wantLeft(1, 0)
			}
		}
		ctx, cancel := context.WithCancel(f.ctx)
		f.wantRefusal(errOf(f.bucket.Put(ctx, "file", interrupted(noise(1, 3*chunkBytes), cancel))), context.Canceled)
		f.wantLeft(1, 0)
		f.wantBlob("file", []byte("previous"))
	})
}

func TestConditions(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		first := f.put("file", noise(1, chunkBytes), kv.IfAbsent())
		f.wantRefusal(errOf(f.bucket.Put(f.ctx, "file", f.unread(), kv.IfAbsent())), kv.ErrConflict)
		second := f.put("file", noise(2, chunkBytes), kv.IfRevision(first.Revision))
		f.wantRefusal(f.bucket.Delete(f.ctx, "file", kv.IfRevision(first.Revision)), kv.ErrConflict)

		source := interrupted(noise(3, 2*chunkBytes), func() { f.must(f.bucket.Delete(f.ctx, "file", kv.IfRevision(second.Revision))) })
		f.wantRefusal(errOf(f.bucket.Put(f.ctx, "file", source, kv.IfRevision(second.Revision))), kv.ErrConflict)
		f.wantLeft(0, 0)
	})
}

func TestPutDeletesTheChunksOfAVersionThatHasOvertakenIt(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		versions := []func(){
			func() { f.must(f.bucket.Delete(f.ctx, "file")) },
			func() { f.put("file", []byte("small")) },
			func() { f.put("file", noise(1, 2*tailBytes)) },
		}
		data := noise(2, 2*tailBytes)
		for _, before := range versions {
			for _, during := range versions {
				before()
				f.must(errOf(f.bucket.Put(f.ctx, "file", interrupted(data, during))))
				f.wantBlob("file", data)
				f.wantLeft(2, 0)
			}
		}
	})
}

func TestManyWritersOfOneNameAllSucceed(t *testing.T) {
	embedded(t, func(f *fixture) {
		const writers = 120
		var arrived, done sync.WaitGroup
		arrived.Add(writers)
		for i := range writers {
			done.Go(func() {
				source := interrupted(noise(byte(i), tailBytes+1), func() { arrived.Done(); arrived.Wait() })
				if _, err := f.bucket.Put(f.ctx, "file", source); err != nil {
					f.Error(err)
				}
			})
		}
		done.Wait()
		f.wantLeft(2, 0)
	})
}

func TestAppenderDoesNotStarveASlowPut(t *testing.T) {
	embedded(t, func(f *fixture) {
		f.create("log")
		attempts := 0
		slow := f.withTxn(func(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
			attempts++
			f.append("log", noise(1, 2*tailBytes))
			return f.db.Txn(ctx, t)
		})
		f.must(errOf(slow.Put(f.ctx, "log", strings.NewReader("new"))))
		if attempts != 2 { // the first fails because the blob gets its first chunk
			f.Errorf("the Put has taken %d attempts", attempts)
		}
		f.wantLeft(1, 0)
	})
}

// Each request of a Put gets no answer in turn. It has run at once, or runs after the Put has returned.
func TestRequestWithoutAnAnswer(t *testing.T) {
	embedded(t, func(f *fixture) {
		const requests = 4 // the marker, two chunks and the commit
		previous, data := noise(1, chunkBytes), noise(2, 2*chunkBytes)
		for _, late := range []bool{false, true} {
			for unlucky := 1; unlucky <= requests; unlucky++ {
				f.put("file", previous)
				n, deliver := 0, func() {}
				b := f.withTxn(func(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
					if n++; n != unlucky {
						return f.db.Txn(ctx, t)
					}
					if send := func() { f.must(errOf(f.db.Txn(f.ctx, t))) }; late {
						deliver = send
					} else {
						send()
					}
					return kv.TxnResult{}, errNoAnswer
				})
				_, err := b.Put(f.ctx, "file", bytes.NewReader(data))
				deliver()
				time.Sleep(2 * time.Minute)
				f.must(f.bucket.Sweep(f.ctx))

				if unlucky < requests {
					f.wantRefusal(err, context.DeadlineExceeded)
				} else {
					f.wantErr(err, kv.ErrOutcomeUnknown)
				}
				if unlucky == requests && !late {
					f.wantBlob("file", data)
					f.wantLeft(3, 0)
				} else {
					f.wantBlob("file", previous)
					f.wantLeft(2, 0)
				}
			}
		}
	})
}

func TestHeartbeatEndsBeforePutReturns(t *testing.T) {
	embedded(t, func(f *fixture) {
		paused, beating := make(chan struct{}, 1), make(chan struct{}, 1)
		b := f.withTxn(func(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
			select {
			case <-paused: // only the heartbeat writes during the pause
				beating <- struct{}{}
				<-ctx.Done()
				time.Sleep(time.Second)
				<-beating
			default:
			}
			return f.db.Txn(ctx, t)
		})
		f.must(errOf(b.Put(f.ctx, "file", interrupted(noise(1, 2*chunkBytes), func() {
			paused <- struct{}{}
			time.Sleep(20 * time.Second)
			if len(beating) == 0 {
				f.Error("there is no heartbeat")
			}
		}))))
		if len(beating) > 0 {
			f.Error("a heartbeat has outlived the Put")
		}
	})
}

func TestBlobExpiresAtOneRevision(t *testing.T) {
	inEachMode(t, func(f *fixture) {
		for _, size := range []int{1, tailBytes + 1, 3 * chunkBytes} {
			f.put("file", noise(1, size), kv.TTL(time.Hour))
			info := f.put("file", noise(2, size), kv.TTL(time.Minute))
			keys := len(f.items(""))
			f.wantLeft(keys, 1) // the replaced version's lease has ended
			time.Sleep(50 * time.Second)
			f.must(errOf(f.db.KeepAliveOnce(f.ctx, info.Lease)))
			time.Sleep(50 * time.Second)
			r := f.open("file")
			for change, err := range f.db.Watch(f.ctx, kv.All()) {
				if err != nil || len(change.Events) != keys {
					f.Errorf("%d of %d keys have expired together, %v", len(change.Events), keys, err)
				}
				break
			}
			f.wantLeft(0, 0)
			f.wantBytes(r, noise(2, size))
		}
	})
}

func TestUploadThatOutlastsItsTTL(t *testing.T) {
	embedded(t, func(f *fixture) {
		for _, size := range []int{chunkBytes + 1, 3 * chunkBytes} {
			source := interrupted(noise(1, size), func() { time.Sleep(10 * time.Second) })
			f.wantRefusal(errOf(f.bucket.Put(f.ctx, "file", source, kv.TTL(5*time.Second))), kv.ErrLeaseNotFound)
			time.Sleep(time.Minute)
			f.wantLeft(0, 0)
		}
	})
}

func TestLeaseFromGrantSurvivesItsBlobs(t *testing.T) {
	embedded(t, func(f *fixture) {
		lease := value(f.db.Grant(f.ctx, time.Hour))(f)
		f.put("file", noise(1, 2*chunkBytes), kv.WithLease(lease))
		f.must(f.bucket.Delete(f.ctx, "file"))
		f.put("file", noise(1, 2*chunkBytes), kv.WithLease(lease))
		f.must(f.db.Revoke(f.ctx, lease))
		f.wantLeft(0, 0)
	})
}

func TestWritesIgnoreStaleReads(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		f := newFixture(t, leader.(*replkv.DB))
		b := blob.Bucket{Store: behind, Prefix: f.bucket.Prefix}
		info := f.put("file", noise(1, chunkBytes))
		f.must(errOf(b.Put(f.ctx, "file", strings.NewReader("x"), kv.IfRevision(info.Revision))))
		info = f.create("file")
		f.must(errOf(b.Append(f.ctx, "file", noise(2, chunkBytes), kv.IfRevision(info.Revision))))
		f.put("file", noise(3, chunkBytes))
		f.must(b.Delete(f.ctx, "file"))
		f.wantLeft(0, 0)
	})
}
