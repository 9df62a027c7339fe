package traffic

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
)

// listLeases lists them at once and, through a client, also in pages.
func listLeases(ctx context.Context, store kv.Lessor) error {
	if remote, ok := store.(*client.Client); ok {
		for _, err := range remote.LeasePages(ctx) {
			if err != nil {
				return err
			}
		}
	}
	_, err := store.Leases(ctx)
	return err
}

// export makes the calls of the command, which is in another module and needs real sockets.
var export = operation{name: "Scan Count Leases LeasePages (export, ls)", history: true, run: func(ctx context.Context, s *scene) error {
	var rev kv.Revision
	var n int64
	for _, err := range s.store.Scan(ctx, kv.Prefix(s.prefix), kv.ReadAt(&rev)) {
		if err == nil && n == 0 {
			err = listLeases(ctx, s.store)
		}
		if err != nil {
			return err
		}
		n++
	}
	want, err := s.store.Count(ctx, kv.Prefix(s.prefix), kv.AtRevision(rev))
	if err == nil && n != want {
		err = fmt.Errorf("Scan has found %d of %d keys", n, want)
	}
	return err
}}

var list = operation{name: "List Page", history: true, run: func(ctx context.Context, s *scene) error {
	groups, err := collect(kv.List(ctx, s.store, s.table(), "/"))
	records := 0
	for cursor, more := "", true; more && err == nil; more = cursor != "" {
		var page []kv.Entry[order]
		page, cursor, err = s.plain(s.store).Page(ctx, kv.All(), cursor, 100)
		records += len(page)
	}
	return errors.Join(err, atLeast(len(groups), 4), atLeast(records, stable))
}}

var mirror = operation{name: "Mirror OpenMirror Await WatchSnapshot", history: true, run: func(ctx context.Context, s *scene) error {
	m, err := s.plain(s.store).OpenMirror(ctx)
	if err != nil {
		return err
	}
	defer m.Close()
	rev, err := s.plain(s.store).Set(ctx, "mirrored", order{})
	return errors.Join(err, m.Await(ctx, rev), errOf(m.Get("mirrored")), errOf(m.Get(oldKey(s.records-1))))
}}

func (s *scene) imported(store kv.KV) kv.IndexedTable[order] {
	return kv.IndexedTable[order]{Store: store, Prefix: s.prefix + "imported/", Indexes: []index{byID}}
}

var listLayers = operation{name: "(queue ls, index ls)", history: true,
	prepare: func(s *scene) {
		s.addJobs(1, 0)
		s.must(s.imported(s.leader).Build(s.Context()))
	},
	run: func(ctx context.Context, s *scene) error {
		found, err := inventory.Search{Prefix: s.prefix, Queues: true, Indexes: true}.Run(ctx, s.store)
		return errors.Join(err, atLeast(len(found.Queues), 1), atLeast(len(found.Indexes), 1))
	}}

// load also writes the hot records, on a condition that does not hold.
var load = operation{name: "NewBulkWriter BulkWriter (import, copy)", run: func(ctx context.Context, s *scene) (err error) {
	plain, indexed := kv.NewBulkWriter(ctx, s.store), s.imported(s.store).BulkWriter(ctx)
	for i := range s.records {
		err = errors.Join(err, plain.Set(s.table()+oldKey(i), []byte("{}"), kv.IfAbsent()), indexed.Set(oldKey(i), order{ID: oldKey(i)}))
	}
	return errors.Join(err, plain.Flush(), indexed.Flush(),
		atLeast(int(plain.Counts().Skipped), stable), atLeast(int(indexed.Counts().Written), s.records))
}}

var lock = operation{name: "Acquire Release (lock)", run: func(ctx context.Context, s *scene) error {
	l, err := concurrency.Acquire(ctx, s.store, s.prefix+"lock", concurrency.LockConfig{})
	if err != nil {
		return err
	}
	return l.Release(ctx)
}}

var backup = operation{name: "Backup (backup)", history: true, run: func(ctx context.Context, s *scene) error {
	var file bytes.Buffer
	if _, err := s.cluster.DB(s.operator).Backup(ctx, &file); err != nil {
		return err
	}
	return errOf(replkv.VerifyBackup(&file))
}}

var scrub = operation{name: "Scrub (scrub)", run: func(ctx context.Context, s *scene) error { return s.cluster.DB(s.operator).Scrub(ctx) }}

var compact = operation{name: "Compact (compact)", history: true,
	prepare: func(s *scene) { s.addJobs(1, 0) },
	run:     func(ctx context.Context, s *scene) error { return s.cluster.DB(s.operator).Compact(ctx, s.began) }}
