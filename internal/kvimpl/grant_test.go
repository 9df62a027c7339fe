package kvimpl

import (
	"errors"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// setAll is an application's own option.
type setAll kv.GrantOptions

func (s setAll) ApplyGrant(o *kv.GrantOptions) { *o = kv.GrantOptions(s) }

func TestGrantChecksTheRemainingTime(t *testing.T) {
	for opt, want := range map[kv.GrantOption]error{
		Recreate{}:                       nil,
		Recreate{Remaining: time.Minute}: nil,
		Recreate{Remaining: time.Hour}:   kv.ErrInvalidArgument,
		Recreate{Remaining: -1}:          kv.ErrInvalidArgument,
		setAll{Remaining: time.Second}:   kv.ErrInvalidArgument,
	} {
		if _, err := GrantOptions(time.Minute, []kv.GrantOption{opt}); !errors.Is(err, want) {
			t.Errorf("%#v: got %v, want %v", opt, err, want)
		}
	}
}
