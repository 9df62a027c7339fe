package read

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/base/hint"
)

// free returns how many reads get a slot without waiting.
func free(t *testing.T, s *remoteSlots) (n int) {
	limit, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	for ; ; n++ {
		slot := hint.WithSlot(t.Context())
		if s.take(limit, slot) != nil {
			return n
		}
		defer slot.Release()
	}
}

func TestSlotsAreFewOnlyWhileValuesAreLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRemoteSlots(4)
		if n := free(t, s); n != 4 {
			t.Errorf("%d reads run before any size is known", n)
		}
		for range smallStreak {
			s.note(smallValue)
		}
		if n := free(t, s); n != 4*wideFactor {
			t.Errorf("%d reads run among small values", n)
		}
		s.note(smallValue + 1)
		if n := free(t, s); n != 4 {
			t.Errorf("%d reads run after a large value", n)
		}
	})
}
