package traffic

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

const roundTrip = 10 * time.Millisecond

func newCluster(t *testing.T, members int) *replkvtest.Cluster {
	c := replkvtest.NewCluster(t, members)
	c.Lead(0)
	for from := range members {
		for to := range members {
			if from != to {
				c.Delay(from, to, roundTrip/2)
			}
		}
	}
	return c
}

type order struct {
	ID      string
	Write   int  // which call of the traffic has written it
	Changes int  // by Migrate
	Token   bool // it descends from a token that issueTokens has stored
}

type index = kv.Index[order]

var (
	byID    = index{Name: "id", Unique: true, Values: func(o order) []string { return []string{o.ID} }}
	byWrite = index{Name: "write", Values: func(o order) []string { return []string{fmt.Sprint(o.Write, "/", o.Changes)} }}

	dormantByID = index{Name: byID.Name, Unique: true, Dormant: true, Values: byID.Values}
)

// A scene is an application's data in a cluster, and a model of its table.
type scene struct {
	*testing.T
	settings
	story      story
	cluster    *replkvtest.Cluster
	leader     *replkv.DB
	store      kv.Store // for the operations
	prefix     string
	random     *rand.Rand
	compacting bool
	calls      int
	began      kv.Revision // before the current operation and its traffic
	dead       []string    // the IDs of jobs
	delayed    []string

	mu     sync.Mutex
	latest map[string]write
	tokens [families]string // the newest key of each family
}

// write is an acknowledged write of a record.
type write struct {
	rev     kv.Revision
	call    int
	deleted bool
	expires bool
}

func newScene(t *testing.T, c *replkvtest.Cluster, set settings, y story, prefix string) *scene {
	s := &scene{T: t, settings: set, story: y, cluster: c, leader: c.DB(0), store: c.DB(set.operator), prefix: prefix,
		random: rand.New(rand.NewPCG(set.seed, 1)), latest: map[string]write{}}
	if set.remote {
		s.store = c.Client(set.operator)
	}
	if set.members == 1 {
		s.store = slow{s.store}
	}
	w := s.indexed(s.leader, y.before...).BulkWriter(t.Context())
	if y.before == nil { // a table that has never had a list of indexes
		value(s.plain(s.leader).Set(t.Context(), oldKey(0), order{}))(s)
	}
	for i := range set.records {
		s.must(w.Set(oldKey(i), order{ID: oldKey(i)}))
		s.latest[oldKey(i)] = write{}
	}
	s.must(w.Flush())
	return s
}

func (s *scene) table() string { return s.prefix + "orders/" }

func (s *scene) plain(store kv.KV) kv.Table[order] {
	return kv.Table[order]{Store: store, Prefix: s.table()}
}

func (s *scene) indexed(store kv.KV, indexes ...index) kv.IndexedTable[order] {
	return kv.IndexedTable[order]{Store: store, Prefix: s.table(), IndexPrefix: s.indexPrefix(), Indexes: indexes}
}

// indexPrefix sorts before the table, like the default in a tenant's Sub.
func (s *scene) indexPrefix() string { return s.prefix + "_index/orders/" }

func (s *scene) queue(store kv.Store) queue.Queue[int] {
	return queue.Queue[int]{Store: store, Prefix: s.prefix + "mails/", MaxAttempts: 1}
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// value returns a function that returns v, or fails the test.
func value[T any](v T, err error) func(*scene) T {
	return func(s *scene) T {
		s.Helper()
		s.must(err)
		return v
	}
}

func errOf[T any](_ T, err error) error { return err }

func collect[T any](all iter.Seq2[T, error]) (list []T, _ error) {
	for v, err := range all {
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

func (s *scene) stored() []kv.Entry[order] {
	return value(collect(s.plain(s.leader).Scan(s.Context(), kv.All())))(s)
}

// checkRecords checks that each record is what the application has written last.
func (s *scene) checkRecords() {
	missing := maps.Clone(s.latest)
	for _, e := range s.stored() {
		if w := s.latest[e.Key]; w.deleted || w.call != e.Value.Write || w.expires != (e.Lease != 0) {
			s.Errorf("record %+v has the lease %d, but its last write was %+v", e.Value, e.Lease, w)
		}
		delete(missing, e.Key)
	}
	for key, w := range missing {
		if !w.deleted && !w.expires {
			s.Errorf("record %s is missing after the write %+v", key, w)
		}
	}
}

// checkIndex compares an index with the records, at one revision.
func (s *scene) checkIndex(x index) {
	table := s.indexed(s.leader, x)
	at := kv.AtRevision(value(s.leader.Revision(s.Context()))(s))
	records := value(s.plain(s.leader).Count(s.Context(), kv.All(), at))(s)
	found := value(collect(table.Find(s.Context(), x.Name, kv.All(), at)))(s)
	if int64(len(found)) != records {
		s.Errorf("index %s finds %d of %d records", x.Name, len(found), records)
	}
	s.must(verify(s.Context(), table))
}

func verify(ctx context.Context, table kv.IndexedTable[order]) error {
	problems, err := collect(table.Verify(ctx))
	if len(problems) > 0 {
		return fmt.Errorf("%d problems, such as: %w", len(problems), problems[0].Err)
	}
	return err
}

// slow gives a single store's calls some virtual time. Otherwise no traffic would arrive during an
// operation.
type slow struct{ kv.Store }

func (s slow) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	time.Sleep(roundTrip / 5)
	return s.Store.Scan(ctx, r, opts...)
}

func (s slow) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	time.Sleep(roundTrip)
	return s.Store.Txn(ctx, t)
}

func (s slow) DeleteRange(ctx context.Context, r kv.Range, opts ...kv.DeleteOption) (kv.DeleteResult, error) {
	time.Sleep(roundTrip)
	return s.Store.DeleteRange(ctx, r, opts...)
}

func (s slow) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return s.Store.Update(ctx, func(tx *kv.Tx) error {
		time.Sleep(roundTrip)
		return fn(tx)
	})
}
