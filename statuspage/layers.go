package statuspage

import (
	"context"
	"net/http"

	"github.com/replkv/replkv/internal/upkeep/inventory"
)

// layers shows the queues and indexes below a prefix, at the newest revision. Unlike the other pages, it needs a leader.
func (b *browser) layers(w http.ResponseWriter, r *http.Request) {
	p := &keysPage{header: header{b.id, "layers"}, Prefix: r.FormValue("prefix")}
	ctx, cancel := context.WithTimeout(r.Context(), keysTimeout*4/5)
	defer cancel()
	var err error
	if p.Indexes, err = inventory.Indexes(ctx, b.db, parseKey(p.Prefix)); err == nil {
		p.Queues, err = inventory.Queues(ctx, b.db, parseKey(p.Prefix))
	}
	p.fail(err)
	if ctx.Err() != nil {
		p.Error = "The search has not finished in time. Enter a longer prefix, and check that the cluster has a leader."
	}
	render(w, "layers", p)
}
