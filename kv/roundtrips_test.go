package kv_test

import (
	"errors"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/transport/memnet"
)

// distantClient returns a client whose member is one round trip of this length away.
func distantClient(t *testing.T, db *replkv.DB, trip time.Duration) *client.Client {
	network := memnet.New()
	network.Delay("client", "store", trip)
	l, err := network.Listen("store:1")
	must(t, err)
	server := grpc.NewServer(replkv.ServerOptions()...)
	must(t, db.RegisterClient(server, replkv.AllowAll()))
	go server.Serve(l)
	t.Cleanup(server.Stop)
	dial := grpc.WithContextDialer(network.Dialer("client"))
	c, _ := countedClient(t, client.Config{Endpoints: []string{"passthrough:///store:1"}, Insecure: true, DialOptions: []grpc.DialOption{dial}})
	must(t, c.Ready(t.Context()))
	must(t, errOnly(c.Set(t.Context(), "a", nil)))
	return c
}

// yields returns an error unless a sequence has want elements.
func yields[T any](want int, all iter.Seq2[T, error]) error {
	n := 0
	for _, err := range all {
		if err != nil {
			return err
		}
		n++
	}
	if n != want {
		return fmt.Errorf("got %d results, want %d", n, want)
	}
	return nil
}

func withEmails(n int, domain string) (u user) {
	for i := range n {
		u.Email += fmt.Sprint(i, "@", domain, " ")
	}
	return u
}

// TestRoundTrips checks the table in docs/performance.md.
func TestRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip = 20 * time.Millisecond
		ctx := t.Context()
		db := replkvtest.Open(t)
		w := users(kv.Sub(db, "t/"), byEmail, byTag).BulkWriter(ctx)
		var keys []string
		for i := range 1000 {
			must(t, w.Set(teamKey(i), user{Email: teamKey(i), Tags: []string{"team"}}))
			keys = append(keys, "t/users/"+teamKey(i))
		}
		must(t, w.Flush())
		put(t, users(db, byTag), "ann", user{}) // a table without a unique index
		c := distantClient(t, db, trip)
		table := users(kv.Sub(c, "t/"), byEmail, byTag)

		last := time.Now()
		took := func(want int, call string, err error) {
			t.Helper()
			if got := int(time.Since(last).Round(trip) / trip); got != want || err != nil {
				t.Errorf("%s took %d round trips and returned %v, want %d and nil", call, got, err, want)
			}
			time.Sleep(2 * trip) // the next call may rewrite the same key
			last = time.Now()
		}
		took(1, "Get", errOnly(c.Get(ctx, "a")))
		took(1, "GetMany", errOnly(c.GetMany(ctx, keys[:100]...)))
		took(1, "Count", errOnly(c.Count(ctx, kv.All())))
		took(1, "Set", errOnly(c.Set(ctx, "b", nil)))
		took(1, "Delete", errOnly(c.Delete(ctx, "b")))
		took(1, "Txn", errOnly(c.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp("b", nil)}})))
		took(1, "a short Scan", yields(63, c.Scan(ctx, kv.Between(keys[0], keys[63]))))
		took(1, "Scan with Limit", yields(200, c.Scan(ctx, kv.All(), kv.Limit(200))))
		took(2, "a long Scan", yields(200, c.Scan(ctx, kv.Between(keys[0], keys[200]))))
		took(2, "View", c.View(ctx, func(tx *kv.ReadTx) error { return errOnly(tx.GetMany(keys[:32]...)) }))
		update := func(read func(tx *kv.Tx) error) error {
			return errOnly(c.Update(ctx, func(tx *kv.Tx) error { return errors.Join(read(tx), tx.Set("a", nil)) }))
		}
		took(2, "Update", update(func(tx *kv.Tx) error { return errOnly(tx.Get("a")) }))
		rewrite := func(tx *kv.Tx) error { return errOnly(tx.Get("a")) }
		took(2+2+3, "three Updates of one key without a pause", errors.Join(update(rewrite), update(rewrite), update(rewrite)))
		took(2, "Update of a new key", update(func(tx *kv.Tx) error { return errOnly(tx.Add("new", 1)) }))
		took(2, "Update with GetMany", update(func(tx *kv.Tx) error { return errOnly(tx.GetMany(keys[:32]...)) }))
		took(2, "Update with Scan", update(func(tx *kv.Tx) error { return yields(5, tx.Scan(kv.Between(keys[0], keys[5]))) }))
		took(2, "Update with Count of nothing", update(func(tx *kv.Tx) error { return errOnly(tx.Count(kv.Prefix("none"))) }))
		took(1, "Update that reads nothing", update(func(tx *kv.Tx) error { return tx.Increment("new", 1) }))
		took(3, "Update that begins with Revision", update(func(tx *kv.Tx) error {
			tx.Revision()
			return errOnly(tx.Get("a"))
		}))
		took(1, "Update that writes nothing", errOnly(c.Update(ctx, func(tx *kv.Tx) error { return errOnly(tx.Get("a")) })))
		took(2, "Lookup", errOnly(table.Lookup(ctx, "email", "007")))
		took(2, "Lookup with Local", errOnly(table.Lookup(ctx, "tag", "team", kv.Local())))
		took(3, "Lookup through a wrapper", errOnly(users(transparent{table.Store}, byTag).Lookup(ctx, "tag", "team")))
		took(2, "a short Find", yields(31, table.Find(ctx, "email", kv.Between("000", "031"))))
		took(6, "a long Find", yields(1000, table.Find(ctx, "tag", team)))
		took(6, "a long Find with Local", yields(1000, table.Find(ctx, "tag", team, kv.Local())))
		_, cursor, err := table.Page(ctx, "tag", team, "", 31)
		took(2, "Page", err)
		_, cursor, err = table.Page(ctx, "tag", team, cursor, 31)
		took(2, "Page with a cursor", err)
		_, _, err = table.Page(ctx, "tag", team, cursor, 500)
		took(3, "a long Page", err)
		took(2, "Set of a new record", errOnly(table.Set(ctx, "ann", withEmails(30, "home"))))
		took(2, "Set of the same values", errOnly(table.Set(ctx, "ann", withEmails(30, "home"))))
		took(3, "Set of other values", errOnly(table.Set(ctx, "ann", withEmails(30, "work"))))
		took(3, "Delete of a record", errOnly(table.Delete(ctx, "ann")))
		took(5, "Update of 400 records", errOnly(c.Update(ctx, func(tx *kv.Tx) error {
			records := users(c, byTag).In(tx)
			err := errOnly(records.GetMany(keys[:400]...))
			for _, key := range keys[:400] {
				err = errors.Join(err, records.Set(key, user{Tags: []string{"team"}}))
			}
			return err
		})))
	})
}
