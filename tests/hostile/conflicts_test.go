//go:build full && linux

package hostile

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// Many callers send writes whose conditions are never met, and many others run conflicting Updates
// of the same key.
func TestConflicts(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 200, files: 20, usual: time.Second}, func() {
		plain, api := replkvv1.NewKVClient(c.dial(0)), c.client(c.addrs...)
		for i := range 200 {
			go func() {
				for t.Context().Err() == nil {
					plain.Set(t.Context(), &replkvv1.SetRequest{Key: []byte("hot"), Value: make([]byte, 1000), Condition: &replkvv1.Condition{IfRevision: 1 << 40}})
				}
			}()
			go func() {
				for t.Context().Err() == nil {
					api.Update(t.Context(), func(tx *kv.Tx) error {
						tx.Get("hot")
						return tx.Set("hot", fmt.Append(nil, i, rand.Int()))
					})
				}
			}()
		}
		time.Sleep(time.Second) // the duration of the attack
	})
}
