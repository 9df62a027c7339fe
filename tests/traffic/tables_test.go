package traffic

import (
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv/examples/recipes"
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

var clearRange = operation{name: "ClearRange (del --prefix)",
	run: func(ctx context.Context, s *scene) error {
		return errOf(kv.ClearRange(ctx, s.store, kv.Prefix(s.table())))
	},
	check: func(s *scene) {
		for _, e := range s.stored() {
			if e.CreateRevision <= s.began {
				s.Errorf("record %s is left", e.Key)
			}
		}
	}}

var clearTable = operation{name: "Clear",
	run: func(ctx context.Context, s *scene) error {
		return s.indexed(s.store, s.story.declared[s.seed/2%2]...).Clear(ctx)
	},
	check: func(s *scene) {
		for _, e := range s.stored() {
			if e.ModRevision <= s.began {
				s.Errorf("record %s is left", e.Key)
			}
		}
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
		value(kv.ClearRange(s.Context(), s.leader, kv.Prefix("_index/"+s.table()+"rows/id/")))(s)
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
		if n := value(s.leader.Count(s.Context(), kv.Prefix("_index/"+s.table()).After("_index/"+s.table()+"list")))(s); n > 0 {
			s.Errorf("%d keys of the index are left", n)
		}
	}}
