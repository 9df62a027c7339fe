package store

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/index"
)

// TestCatchingUpBeyondTheCache lets readers take turns, as the watches of a loop do. They must read
// the history once, although its digests do not fit into the cache.
func TestCatchingUpBeyondTheCache(t *testing.T) {
	sweep.Heavy(t)
	t.Parallel()
	const keys, readers = 20_000, 40
	key := func(i int) string { return fmt.Sprintf("%0100d", i) }
	for name, deletions := range map[string]int{"small revisions": 0, "one large revision": 1, "large revisions": 4} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := memLoader(t, Options{CacheBytes: 16 << 20})
				l.each(0, keys, func(i int) *command.Op { return setOp(key(i), "") })
				for i := range deletions {
					l.one(&command.Op{Kind: command.DeleteRange, Key: []byte(key(0)), To: []byte(key((i + 1) * keys / deletions))})
				}
				each := 1 + min(deletions, 1) // changes of a key
				after, events := [readers]kv.Revision{}, 0
				visits := l.visits(func() {
					for more := true; more; {
						more = false
						for i := range after {
							page, err := l.s.Changes(ChangesQuery{After: after[i], MaxEvents: 128, MaxBytes: 64 << 10, MaxScanned: 1 << 20,
								Keys: kv.Key(key(i * keys / readers)), Want: every})
							if err != nil {
								t.Fatal(err)
							}
							after[i] = page.Through
							events += len(page.Changes)
							more = more || page.Through < page.Newest
						}
					}
				})
				if events != each*readers || visits > int64(2*each*keys) {
					t.Errorf("%d events after %d visits to %d changes", events, visits, each*keys)
				}
				time.Sleep(index.OversizeDigestTTL)
				synctest.Wait()
				if x := l.s.eng.Load().index; x.TestHooks().Stats().DigestBytes > x.DigestLimit() {
					t.Errorf("the digests keep %d bytes, and the limit is %d", x.TestHooks().Stats().DigestBytes, x.DigestLimit())
				}
			})
		})
	}
}
