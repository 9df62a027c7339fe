package encrypt_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

const private = "qZ7vK1xW9pL3mB5t"

// program has a table and a queue, all of whose values contain private.
type program struct {
	tokens kv.IndexedTable[Token]
	mail   queue.Queue[string]
	round  int
}

// serve changes and deletes a record, and leaves a dead, a delayed and a ready job.
func (p *program) serve(t *testing.T) {
	p.round++
	ctx, name := t.Context(), fmt.Sprint(p.round)
	must(t, errOf(p.tokens.Set(ctx, name, Token{"new" + name, private})), errOf(p.tokens.Delete(ctx, fmt.Sprint(10+p.round))))
	must(t, errOf(p.mail.Enqueue(ctx, private)), errOf(p.mail.Enqueue(ctx, private, queue.Delay(time.Hour))))
	working, stop := context.WithCancel(ctx)
	defer stop()
	p.mail.OnFailure = func(queue.Failure) { stop() }
	p.mail.Work(working, 1, func(context.Context, *queue.Job[string]) error { return queue.ErrPermanent })
	must(t, errOf(p.mail.Enqueue(ctx, private)))
}

func (p *program) rollOut(t *testing.T, keys ...string) {
	p.tokens.Codec = with(t, keys...).Codec(nil)
	p.mail.Codec = p.tokens.Codec
	p.serve(t)
}

// TestStepsLeaveNothingBehind follows docs/security.md to turn encryption on, and then to replace
// the key.
func TestStepsLeaveNothingBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		user := func(x Token) []string { return []string{x.User} }
		indexes := []kv.Index[Token]{{Name: "kept", Unique: true, Values: user}, {Name: "undeclared", Values: user}}
		p := program{tokens: kv.IndexedTable[Token]{Store: db, Prefix: "tokens/", Indexes: indexes}, mail: queue.Queue[string]{Store: db, Prefix: "mail/"}}
		for n := range 30 {
			must(t, errOf(p.tokens.Set(ctx, fmt.Sprint(n), Token{fmt.Sprint(n), private})))
		}
		p.tokens.Indexes = indexes[:1]
		p.serve(t)
		for _, step := range [][2]string{{"plain", oldKey}, {oldKey, newKey}} {
			from, to := step[0], step[1]
			record, err := db.Get(ctx, "tokens/0")
			must(t, err)
			for _, key := range []string{"undeclared/0", "undeclared/deleted", "half-dropped/0"} { // as v0.5.0 leaves them
				must(t, errOf(db.Set(ctx, "_index/tokens/stale/"+key, record.Value)))
			}
			p.rollOut(t, from, to)
			p.rollOut(t, to, from)
			must(t, p.tokens.Reencrypt(ctx), p.mail.Reencrypt(ctx))
			must(t, p.tokens.Build(ctx))
			p.rollOut(t, to)
			wantOnly(t, db, with(t, to))
		}
		if n, err := p.mail.Counts(ctx); n.Dead == 0 || n.Delayed == 0 || n.Ready == 0 || err != nil {
			t.Errorf("the jobs are %+v: %v", n, err)
		}
		p.tokens.Indexes = indexes
		must(t, p.tokens.Build(ctx))
		for problem, err := range p.tokens.Verify(ctx) {
			t.Errorf("Verify of the rebuilt indexes reported %v, %v, want no problem", problem, err)
		}
	})
}

// wantOnly checks that no key has private in plain text, or a value that c cannot decrypt.
func wantOnly(t *testing.T, s kv.KV, c *encrypt.Cipher) {
	for item, err := range s.Scan(t.Context(), kv.All()) {
		must(t, err)
		if strings.Contains(item.Key+string(item.Value), private) {
			t.Errorf("%q is in plain text", item.Key)
		}
		if _, err := c.Decrypt(item.Value); err != nil && encrypt.IsEncrypted(item.Value) {
			t.Errorf("cannot decrypt the value of %q: %v", item.Key, err)
		}
	}
}
