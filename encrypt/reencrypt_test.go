package encrypt_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func tokensWith(t *testing.T, s kv.KV, keys ...string) kv.Table[Token] {
	return kv.Table[Token]{Store: s, Prefix: "tokens/", Codec: with(t, keys...).Codec(nil)}
}

func TestReencryptKeepsBytesAndTTLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s := kv.Sub(replkvtest.Client(t, replkvtest.Open(t)), "tenant/")
		const stored = `{"User": "ann", "FromANewerRelease": 9007199254740993}`
		const records = 600
		w := kv.NewBulkWriter(ctx, s)
		for i := range records {
			must(t, w.Set(fmt.Sprint("tokens/", i), []byte(stored), kv.TTL(time.Minute)))
		}
		must(t, w.Flush())
		time.Sleep(40 * time.Second)
		for step, keys := range [][]string{{oldKey, "plain"}, {newKey, oldKey}, {"plain", newKey}} {
			table := tokensWith(t, s, keys...)
			must(t, table.Reencrypt(ctx), table.Reencrypt(ctx))
			only := with(t, keys[0])
			rewritten := 0
			for item, err := range s.Scan(ctx, kv.All()) {
				must(t, err)
				if plain, _ := only.Decrypt(item.Value); string(plain) == stored && item.Version == int64(step)+2 {
					rewritten++
				}
			}
			if rewritten != records {
				t.Errorf("step %d has rewritten %d records exactly once, want %d", step, rewritten, records)
			}
		}
		time.Sleep(30 * time.Second)
		if n, err := s.Count(ctx, kv.All()); n != 0 || err != nil {
			t.Errorf("%d records have outlived their TTL: %v", n, err)
		}
	})
}

func TestReencryptLeavesForeignValuesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		session, err := concurrency.NewSession(ctx, db, 0)
		must(t, err)
		defer session.Close(ctx)
		must(t, errOf(concurrency.NewElection(session, "tokens").Campaign(ctx, []byte(`{"addr":"10.0.0.1:80"}`))))
		table := tokensWith(t, db, newKey, "plain")
		for name, foreign := range map[string][]byte{"picture": []byte("\x89PNG"), "another key": with(t, oldKey).Encrypt([]byte("{}"))} {
			must(t, errOf(db.Set(ctx, "tokens/ann/x", foreign)), errOf(db.Set(ctx, "tokens/bob", []byte("{}"))))
			if err := table.Reencrypt(ctx); !errors.Is(err, kv.ErrUndecodable) || !strings.Contains(err.Error(), "ann/x") {
				t.Errorf("%s: Reencrypt returns %v", name, err)
			}
			if item, err := db.Get(ctx, "tokens/ann/x"); string(item.Value) != string(foreign) {
				t.Errorf("%s: the value is now %q, %v", name, item.Value, err)
			}
			must(t, errOf(tokensWith(t, db, newKey).Get(ctx, "bob")))
		}
		must(t, errOf(db.Delete(ctx, "tokens/ann/x")), table.Reencrypt(ctx))
		if leader, err := concurrency.Leader(ctx, db, "tokens"); leader.Version != 1 {
			t.Errorf("the election's key is now %+v, %v", leader, err)
		}
	})
}

// beforeTxn calls a function before each Txn.
type beforeTxn struct {
	kv.KV
	call func()
}

func (s beforeTxn) Txn(ctx context.Context, txn kv.Txn) (kv.TxnResult, error) {
	s.call()
	return s.KV.Txn(ctx, txn)
}

func TestReencryptUndoesNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		for _, key := range []string{"changed", "deleted", "idle"} {
			must(t, errOf(tokensWith(t, db, oldKey).Set(ctx, key, Token{User: "old"})))
		}
		table := tokensWith(t, db, newKey)
		write := func() {
			must(t, errOf(table.Set(ctx, "changed", Token{User: "new"})), errOf(table.Delete(ctx, "deleted")))
		}
		must(t, tokensWith(t, beforeTxn{db, write}, newKey, oldKey).Reencrypt(ctx))
		got, err := table.GetMany(ctx, "changed", "deleted", "idle")
		if len(got) != 2 || got["changed"].Value.User != "new" || got["idle"].Value.User != "old" {
			t.Errorf("the table has %+v, %v", got, err)
		}
	})
}

func TestReencryptRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		must(t, errOf(db.Set(ctx, "tokens/ann", []byte("{}"))))
		codec := with(t, newKey, "plain").Codec(nil)
		for name, table := range map[string]kv.Table[Token]{
			"no cipher":    {Store: db, Prefix: "tokens/"},
			"no prefix":    {Store: db, Codec: codec},
			"no separator": {Store: kv.Sub(db, "token"), Codec: codec},
		} {
			if err := table.Reencrypt(ctx); !errors.Is(err, kv.ErrInvalidArgument) {
				t.Errorf("%s: Reencrypt returns %v", name, err)
			}
		}
		if err := tokensWith(t, db, newKey).Reencrypt(ctx); !errors.Is(err, encrypt.ErrNotEncrypted) {
			t.Errorf(`without "plain", Reencrypt returns %v`, err)
		}
		must(t, kv.Table[Token]{Store: kv.Sub(db, "tokens/"), Codec: codec}.Reencrypt(ctx))
		must(t, errOf(tokensWith(t, db, newKey).Get(ctx, "ann")))
	})
}
