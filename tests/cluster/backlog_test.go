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

func TestNewLeaderInheritsLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 3, slow, archivedTo(b))
		c.archived()
		time.Sleep(20 * time.Second) // the followers have seen the base
		b.SetFaults(func(string, string) membucket.Fault { return membucket.Hang })
		c.writeRound(1, 10)
		pastGrace := time.After(31 * time.Second)
		time.Sleep(12 * time.Second) // no follower has looked for the write yet
		if err := c.DB(c.Leader()).TransferLeadership(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		<-pastGrace
		if h := c.DB(c.Leader()).Status().Health; !strings.Contains(h.Reason, "the archive lacks the last") {
			t.Errorf("the new leader is %v", h)
		}
		b.SetFaults(nil)
		c.within(c.Leader(), replkv.Healthy, "")
	})
}
