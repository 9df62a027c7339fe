package integrity

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

const day = 24 * time.Hour

func TestFirstScrub(t *testing.T) {
	for name, c := range map[string]struct {
		interval, age time.Duration
		damaged       bool
		want          time.Duration
	}{
		"new":            {interval: day, age: math.MaxInt64, want: startDelay},
		"restarted":      {interval: day, age: 4 * time.Hour, want: 20 * time.Hour},
		"clock set back": {interval: day, age: -100 * day, want: day},
		"short interval": {interval: time.Second, age: day, want: time.Second},
		"off":            {interval: -time.Hour, want: never},
		"after damage":   {interval: -time.Hour, damaged: true, want: 0},
	} {
		if got := firstScrub(c.interval, c.age, c.damaged); got != c.want {
			t.Errorf("%s: after %v, want %v", name, got, c.want)
		}
	}
}

func TestNextScrub(t *testing.T) {
	busy := errors.New("too many open files")
	for _, c := range []struct {
		interval time.Duration
		result   error
		want     time.Duration
	}{
		{day, nil, day}, {day, kv.ErrCorrupt, day}, {day, busy, retryPause},
		{-time.Hour, nil, never}, {-time.Hour, kv.ErrCorrupt, never}, {-time.Hour, busy, retryPause},
	} {
		if got := nextScrub(c.interval, c.result); got != c.want {
			t.Errorf("interval %v, result %v: after %v, want %v", c.interval, c.result, got, c.want)
		}
	}
}
