package cluster_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// leisurelyBucket takes 8 s for a base, and half a second for any other object.
type leisurelyBucket struct{ *membucket.Bucket }

func (b leisurelyBucket) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if time.Sleep(time.Second / 2); strings.HasSuffix(name, ".base") {
		time.Sleep(7500 * time.Millisecond)
	}
	return b.Bucket.Put(ctx, name, r, size)
}

func TestNotHealthyUntilWritesFollowFirstBase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := leisurelyBucket{&membucket.Bucket{}}
		c := NewCluster(t, 1, archivedTo(b))
		time.Sleep(2 * time.Second) // the base has begun, and ends after more than MaxLoss
		rev := c.writeRound(1, 10)
		for began := time.Now(); c.DB(0).Status().Health.State != replkv.Healthy; time.Sleep(50 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatalf("the member is %v", c.DB(0).Status().Health)
			}
		}
		c.wantRestored(archive.Source{Bucket: b.Clone()}, rev)
	})
}
