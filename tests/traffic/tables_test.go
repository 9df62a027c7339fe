package traffic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv/examples/recipes"
	"github.com/replkv/replkv/internal/base/jsonvalue"
	"github.com/replkv/replkv/kv"
)

func change(o order) order {
	o.Changes++
	return o
}

func (s *scene) checkMigrated() {
	s.checkRecords()
	for _, e := range s.stored() {
		if e.Value.Changes > 1 || (e.Value.Changes == 0 && e.ModRevision <= s.began) {
			s.Errorf("record %s has been changed %d times", e.Key, e.Value.Changes)
		}
	}
}

// migrateTable runs on two replicas at once.
var migrateTable = operation{name: "Migrate", check: (*scene).checkMigrated, run: func(ctx context.Context, s *scene) error {
	migrate := func(store kv.KV) error { return recipes.Migrate(ctx, s.plain(store), s.prefix+"migration", change) }
	other := make(chan error)
	go func() { other <- migrate(slow{s.cluster.DB(s.members - 1)}) }()
	err := migrate(s.store)
	return errors.Join(err, <-other)
}}

// migrateIndexed runs in either release.
var migrateIndexed = operation{name: "Migrate with indexes",
	run: func(ctx context.Context, s *scene) error {
		return s.indexed(s.store, s.story.declared[s.seed/2%2]...).Migrate(ctx, s.prefix+"migration", change)
	},
	check: func(s *scene) {
		s.checkMigrated()
		s.checkIndex(byID)
		s.checkIndex(byWrite)
	}}

// padding stands for a cipher whose values the traffic can read without a key.
type padding struct{ jsonvalue.Codec }

func (padding) Reseal(stored []byte) ([]byte, error) {
	if bytes.HasSuffix(stored, []byte(" ")) {
		return nil, nil
	}
	return append(stored, ' '), nil
}

var reencrypt = operation{
	name: "Reencrypt",
	run: func(ctx context.Context, s *scene) error {
		table := s.plain(s.store)
		table.Codec = padding{}
		return table.Reencrypt(ctx)
	},
	check: func(s *scene) {
		s.checkRecords()
		for _, e := range s.stored() {
			if e.ModRevision <= s.began {
				s.Errorf("record %s has not been written since revision %d", e.Key, e.ModRevision)
			}
		}
	},
}

// checkCleared checks that no record is older than the revision rev.
func (s *scene) checkCleared(rev kv.Revision) {
	for _, e := range s.stored() {
		if e.CreateRevision <= rev {
			s.Errorf("record %s from revision %d is left, want none up to %d", e.Key, e.CreateRevision, rev)
		}
	}
}

var clearRange = operation{name: "ClearRange (del --prefix)",
	run: func(ctx context.Context, s *scene) error {
		return errOf(kv.ClearRange(ctx, s.store, kv.Prefix(s.table())))
	},
	check: func(s *scene) { s.checkCleared(s.began) }}

// resetTenant deletes a table together with its indexes, while tokens are exchanged.
var resetTenant = operation{name: "ClearRange of a tenant",
	prepare: (*scene).issueTokens,
	run: func(ctx context.Context, s *scene) error {
		res, err := kv.ClearRange(ctx, s.store, kv.Prefix(s.prefix))
		s.began = res.Revision
		time.Sleep(5 * roundTrip) // the traffic fills the table again
		return err
	},
	check: func(s *scene) {
		s.checkCleared(s.began)
		for _, e := range s.stored() {
			if e.Value.Token {
				s.Errorf("token %s is still valid", e.Key)
			}
		}
		s.checkUnique()
		s.checkIndex(byID)
	}}

// checkUnique checks that byID has no duplicate, and refuses one.
func (s *scene) checkUnique() {
	table := s.indexed(s.leader, both...)
	value(table.Set(s.Context(), "first", order{ID: "probe"}))(s)
	if _, err := table.Set(s.Context(), "second", order{ID: "probe"}); !errors.As(err, new(*kv.UniqueError)) {
		s.Errorf("Set of a duplicate returns %v, want a UniqueError", err)
	}
	holders := map[string]string{}
	for _, e := range s.stored() {
		if holder := holders[e.Value.ID]; holder != "" {
			s.Errorf("records %s and %s have the same unique value", holder, e.Key)
		}
		holders[e.Value.ID] = e.Key
	}
}

var clearTable = operation{name: "Clear",
	run: func(ctx context.Context, s *scene) error {
		return s.indexed(s.store, s.story.declared[s.seed/2%2]...).Clear(ctx)
	},
	check: func(s *scene) {
		s.checkCleared(s.began)
		s.checkUnique()
		s.checkIndex(byID)
		s.checkIndex(byWrite)
	}}

// isHot reports whether the traffic writes a record so often that it may never be checked and deleted in between.
func (s *scene) isHot(key string) bool {
	for i := range s.hot {
		if key == oldKey(i) {
			return true
		}
	}
	return false
}

// deleteWhere selects all but the hot records, by an index or by key.
var deleteWhere = operation{name: "DeleteWhere", history: true,
	run: func(ctx context.Context, s *scene) error {
		table := s.indexed(s.store, s.story.declared[s.seed/2%2]...)
		index := []string{"", byID.Name}[s.seed/4%2]
		return errOf(table.DeleteWhere(ctx, index, kv.All(), func(e kv.Entry[order]) bool { return !s.isHot(e.Key) }))
	},
	check: func(s *scene) {
		for _, e := range s.stored() {
			if old := e.CreateRevision <= s.began; old != s.isHot(e.Key) {
				s.Errorf("record %s is from revision %d, and the deletion began at %d", e.Key, e.CreateRevision, s.began)
			}
		}
		s.checkUnique()
		s.checkIndex(byID)
		s.checkIndex(byWrite)
	}}

func build(x index) operation {
	return operation{name: "Build of " + x.Name,
		run: func(ctx context.Context, s *scene) error { return s.indexed(s.store, x).Build(ctx) },
		check: func(s *scene) {
			s.checkRecords()
			s.checkIndex(x)
		}}
}

// rebuild finds rows missing, and a wrong row that leads to a hot record.
var rebuild = operation{name: "Rebuild",
	prepare: func(s *scene) {
		value(kv.ClearRange(s.Context(), s.leader, kv.Prefix(s.indexPrefix()+"rows/id/")))(s)
		value(s.indexed(s.leader, both...).Set(s.Context(), oldKey(0), order{ID: "wrong"}))(s)
		value(s.plain(s.leader).Set(s.Context(), oldKey(0), order{ID: oldKey(0)}))(s)
	},
	run: func(ctx context.Context, s *scene) error { return s.indexed(s.store, both...).Rebuild(ctx) },
	check: func(s *scene) {
		s.checkRecords()
		s.checkIndex(byID)
	}}

// verifyTable also looks for the duplicates of an index that has not been added.
var verifyTable = operation{name: "Verify", run: func(ctx context.Context, s *scene) error {
	planned := index{Name: "planned", Unique: true, Dormant: true, Values: byID.Values}
	return verify(ctx, s.indexed(s.store, byID, byWrite, planned))
}}

var find = operation{name: "Find Lookup", history: true, run: func(ctx context.Context, s *scene) error {
	table, unwritten := s.indexed(s.store, byWrite), byWrite.Values(order{})[0]
	found, err := collect(table.Find(ctx, byWrite.Name, kv.Key(unwritten)))
	return errors.Join(err, atLeast(len(found), stable), errOf(table.Lookup(ctx, byWrite.Name, unwritten)))
}}

func atLeast(got, want int) error {
	if got < want {
		return fmt.Errorf("found %d, want at least %d", got, want)
	}
	return nil
}

var dropIndex = operation{name: "DropIndex (index drop)",
	run: func(ctx context.Context, s *scene) error { return s.indexed(s.store).DropIndex(ctx, byWrite.Name) },
	check: func(s *scene) {
		s.checkRecords()
		if n := value(s.leader.Count(s.Context(), kv.Prefix(s.indexPrefix()).After(s.indexPrefix()+"list")))(s); n > 0 {
			s.Errorf("%d keys of the index are left", n)
		}
	}}
