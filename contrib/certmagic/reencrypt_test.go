package replkvcertmagic_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// outrun calls a function before each write commits.
type outrun struct {
	kv.Store
	before func()
}

func (s outrun) Set(ctx context.Context, key string, value []byte, opts ...kv.SetOption) (kv.Revision, error) {
	s.before()
	return s.Store.Set(ctx, key, value, opts...)
}

func (s outrun) Update(ctx context.Context, fn func(*kv.Tx) error) (kv.Revision, error) {
	return s.Store.Update(ctx, func(tx *kv.Tx) error {
		s.before()
		return fn(tx)
	})
}

func TestReencryptEndsBesideABusyServer(t *testing.T) {
	db := replkvtest.Open(t)
	storeMarks(t, withKeys(t, db, oldKey))
	server := withKeys(t, db, newKey+","+oldKey)
	writes := 0
	busy := outrun{db, func() {
		if writes++; writes > 50 {
			t.Fatal("Reencrypt does not end")
		}
		check(t, server.Store(t.Context(), "ocsp/a.test", []byte(mark)))
		check(t, server.Store(t.Context(), fmt.Sprintf("ocsp/new%02d", writes), []byte(mark)))
	}}
	check(t, withKeys(t, busy, newKey+","+oldKey).Reencrypt(t.Context()))
	loadMarks(t, withKeys(t, db, newKey))
}
