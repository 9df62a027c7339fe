package statuspage

import (
	"net/http"
	"slices"

	"github.com/replkv/replkv/internal/inventory"
)

// The search for queues and indexes begins with the top folders. In a large store, the page shows
// what was found in time, and says that the list may be incomplete.

// rowsAfterTimeout limits each table when the search has used up its time, because little time is
// left to render the page.
const rowsAfterTimeout = 1000

// layersPage contains the data for the lists of queues and indexes.
type layersPage struct {
	form
	Queues  []inventory.Queue
	Indexes []inventory.Index
}

// layers shows the queues and indexes below a prefix, at this member's newest revision.
func (b *browser) layers(w http.ResponseWriter, r *http.Request, top header) {
	p := &layersPage{}
	p.header = top
	p.Prefix = r.FormValue("prefix")
	ctx, cancel := withinSearchTime(r)
	defer cancel()
	found, err := inventory.Search{Prefix: parseKey(p.Prefix), Queues: true, Indexes: true, Hide: b.hide}.Run(ctx, b.local)
	p.showFound(found, err, ctx.Err() != nil)
	render(w, "layers", p)
}

// showFound fills the page with the result of a search, and says what the result lacks.
func (p *layersPage) showFound(found inventory.Result, err error, timedOut bool) {
	p.Queues, p.Indexes = found.Queues, found.Indexes
	if err == nil {
		return
	}
	p.Queues = shortest(p.Queues, func(q inventory.Queue) int { return len(q.Prefix) })
	p.Indexes = shortest(p.Indexes, func(x inventory.Index) int { return len(x.IndexPrefix) })
	rows := len(p.Queues) + len(p.Indexes)
	complete := found.Complete && rows == len(found.Queues)+len(found.Indexes)
	switch {
	case !timedOut:
		p.fail(err)
		if !complete && rows > 0 {
			p.Error = "The list may be incomplete. " + p.Error
		}
	case complete:
		p.Error = "Counting has not finished in time. For the missing numbers, run replkv queue ls or replkv index ls."
	default:
		p.Error = "The search has not finished in time, so the list may be incomplete. Enter a longer prefix."
	}
}

// shortest returns up to rowsAfterTimeout rows, in their order. It prefers those with short names,
// which are in the top folders.
func shortest[T any](rows []T, length func(T) int) []T {
	if len(rows) <= rowsAfterTimeout {
		return rows
	}
	order := make([]int, len(rows))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return length(rows[a]) - length(rows[b]) })
	order = order[:rowsAfterTimeout]
	slices.Sort(order)
	var kept []T
	for _, i := range order {
		kept = append(kept, rows[i])
	}
	return kept
}
