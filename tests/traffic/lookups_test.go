package traffic

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
)

// slowestRead is how long a read may take beside any operation. At rest, it takes up to two round
// trips.
const slowestRead = slowdown * 2 * roundTrip

// timed runs a read, and returns an error if it was slow.
func timed(name string, limit time.Duration, read func() error) error {
	began := time.Now()
	err := read()
	if took := time.Since(began); took > limit {
		return fmt.Errorf("%s has taken %v, want at most %v: %v", name, took, limit, err)
	}
	return err
}

// lookUpAfterDeploy adds an index in a rolling deploy. No lookup may fail or stall, and the index
// must become ready without another Build.
func lookUpAfterDeploy(t *testing.T, set settings) {
	next := []index{byWrite}
	deploy := story{indexed: true, declared: [2][]index{nil, next}}
	s := newScene(t, newCluster(t, set.members), set, deploy, "busy/")
	s.must(s.indexed(s.leader, next...).Build(t.Context()))

	stop := s.startTraffic()
	for range 15 { // the lookups also read the marked records
		s.lookUp(2 * slowestRead)
	}
	stop()
	s.lookUp(2 * slowestRead)

	s.story.declared[0] = next
	var others sync.WaitGroup
	for i := range 1000 { // lookups wait for so many revisions before they make an index ready
		others.Go(func() { s.leader.Set(t.Context(), fmt.Sprint("other/", i), nil) })
	}
	others.Wait()
	s.inserts = 20 // the sweep has to pass the new rows, too
	stop = s.startTraffic()
	defer stop()
	for lookups := 0; s.lags(); lookups += 10 {
		if lookups > 2000 {
			t.Fatalf("the index still lags after %d lookups", lookups)
		}
		for range 10 {
			s.lookUp(slowestRead)
		}
	}
	stop()
	s.checkRecords()
	s.checkIndex(byWrite)
}

// lookUp looks up the value of the records that no call has written. The caller's deadline is
// limit.
func (s *scene) lookUp(limit time.Duration) {
	ctx, cancel := context.WithTimeout(s.Context(), limit)
	defer cancel()
	table := s.indexed(s.store, byWrite)
	err := timed("Lookup", limit*3/4, func() error { return errOf(table.Lookup(ctx, byWrite.Name, byWrite.Values(order{})[0])) })
	if err != nil {
		s.Error(err)
	}
}

func (s *scene) lags() bool {
	list := value(s.leader.Get(s.Context(), s.indexPrefix()+"list", kv.Local()))(s)
	return !bytes.Contains(list.Value, []byte(`"ready":true`))
}
