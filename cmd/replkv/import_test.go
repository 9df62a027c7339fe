package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// revoking ends a lease just before the first write.
type revoking struct {
	*replkv.DB
	lease kv.LeaseID
}

func (r revoking) Txn(ctx context.Context, t kv.Txn) (kv.TxnResult, error) {
	r.Revoke(ctx, r.lease) // fails from the second time on
	return r.DB.Txn(ctx, t)
}

func TestLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		load := func(text string) (records.Counts, error) {
			l := &records.Loader{DB: revoking{db, 5}}
			err := (&app{out: io.Discard, err: io.Discard}).load(t.Context(), "import", l, func(ctx context.Context) error {
				return l.Load(ctx, records.Read(strings.NewReader(text), records.FormatOwn, io.Discard))
			})
			return l.Counts(), err
		}
		var text strings.Builder
		for i := range 3000 {
			fmt.Fprintf(&text, `{"key":"k%d","value":"","lease":%d,"ttl":60}`+"\n", i, []int{5, 6, 0}[min(i%1000, 2)])
		}
		if counts, err := load(text.String()); err != nil || counts != (records.Counts{Written: 2997, Expired: 3}) {
			t.Errorf("got %+v and the error %v", counts, err)
		}
		time.Sleep(65 * time.Second)
		for item := range db.Scan(t.Context(), kv.All()) {
			t.Fatalf("%s has outlived its ttl", item.Key)
		}

		first := `{"key":"a","value":""}` + "\n\n"
		for bad, want := range map[string]string{
			`{"key":"b","value":"","lease":9}`: "entry 2: its lease does not exist",
			"{":                                "entry 2: the input ends too early",
			`{"key":"b","value":"` + strings.Repeat("x", 1<<20+1) + `"}`: "entry 2: ",
		} {
			counts, err := load(first + bad)
			if code, _ := explain(err); code != exitUnknown || counts.Written != 1 || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("got %+v and the error %v, want %q", counts, err, want)
			}
		}
		if _, err := load(`{"key":"b","value":"","lease":9}`); err == nil || errors.As(err, new(partial)) || !strings.Contains(err.Error(), "entry 1: its lease does not exist") {
			t.Errorf("a lease without a ttl: %v", err)
		}
	})
}
