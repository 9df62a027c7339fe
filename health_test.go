package replkv

import (
	"errors"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
)

func TestVerdictCountsOnlyLimitedLeases(t *testing.T) {
	for format, want := range map[Format][2]int{4: {2, 1 << 20}, 5: {1, 1<<20 + 1<<16}} {
		db, err := Open(hook.WithEdges(Config{Dir: "data"}, hook.Edges{FS: disk.NewMem(), NewestFormat: format}))
		if err != nil {
			t.Fatal(err)
		}
		upgradeErr := db.Upgrade(t.Context())
		_, setErr := db.Set(t.Context(), "token", nil, TTL(time.Hour))
		_, grantErr := db.Grant(t.Context(), time.Hour)
		s, facts := db.status()
		if err := errors.Join(upgradeErr, setErr, grantErr, db.Close()); err != nil {
			t.Fatal(err)
		}
		if got := [2]int{facts.Leases, facts.MaxLeases}; got != want || s.Leases != 2 {
			t.Errorf("format %d: of %d leases, the verdict has the count and the limit %v, want %v", format, s.Leases, got, want)
		}
	}
}
