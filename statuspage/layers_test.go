package statuspage

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func TestQueuesAndIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		tenant := replkv.SubStore(db, "<b>/")
		plain := replkv.IndexedTable[string]{Store: tenant, Prefix: "users/"}
		indexed := plain
		indexed.Indexes = []replkv.Index[string]{{Name: "<i>", Values: strings.Fields}}
		_, err1 := indexed.Set(ctx, "ann", "a b")
		_, err2 := plain.Set(ctx, "bob", "c")
		_, err3 := queue.Queue[int]{Store: tenant, Prefix: "mails/"}.Enqueue(ctx, 1)
		if err := errors.Join(err1, err2, err3); err != nil {
			t.Fatal(err)
		}
		page := New(db, Options{Keys: true})
		wants(t, get(t, page, "/layers"), "&lt;b&gt;/mails/</a></th>\n<td class=\"number\">1<", "&lt;b&gt;/users/</th>\n<td>&lt;i&gt;</td><td>lagging</td><td class=\"number\">1<")
		wants(t, get(t, page, "/layers?prefix=other"), "no such queues")
	})
}
