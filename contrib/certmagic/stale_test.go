package replkvcertmagic_test

import (
	"testing"

	"github.com/replkv/replkv/internal/testkit/stale"
	"github.com/replkv/replkv/kv"
)

func TestStaleReadsReencryptEveryFile(t *testing.T) {
	stale.Run(t, func(t *testing.T, leader, behind kv.Store) {
		storeMarks(t, withKeys(t, leader, oldKey))
		check(t, withKeys(t, behind, newKey+","+oldKey).Reencrypt(t.Context()))
		loadMarks(t, withKeys(t, leader, newKey))
	})
}
