package replkv

import (
	"fmt"
	"sync"
	"testing"
)

// TestSessionLost checks that a member whose session was ended by the state machine opens a new
// one, and that no write is lost or applied twice.
func TestSessionLost(t *testing.T) {
	db := openSingle(t, t.TempDir())
	ctx := t.Context()
	for range 5 {
		var wg sync.WaitGroup
		for w := range 20 {
			wg.Go(func() {
				for i := range 10 {
					if _, err := db.Set(ctx, fmt.Sprintf("k%d-%d", w, i), []byte("v")); err != nil {
						t.Error(err)
					}
				}
			})
		}
		// Opening a new session for the same member ends the current one.
		if _, err := db.group.OpenSession(ctx); err != nil {
			t.Fatal(err)
		}
		wg.Wait()
	}
	for item, err := range db.Scan(ctx, All()) {
		if err != nil || item.Version != 5 {
			t.Fatalf("%+v, %v; want version 5", item, err)
		}
	}
}
