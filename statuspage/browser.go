package statuspage

import (
	"bytes"
	"context"
	"iter"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

// Limits for requests to the key browser.
const (
	keysTimeout   = 5 * time.Second
	searchTimeout = 4 * time.Second // leaves time to show what was found
	leaderTimeout = time.Second     // for each question that needs the leader
	slotTimeout   = time.Second     // leaves time for the request itself
	keysAtOnce    = 4               // concurrent requests, for keys, for searches and for jobs
	readBytes     = 1 << 20         // total size of the values read; reading stops after the one that exceeds it
)

// browser serves the tabs that show data. It reads only this member's own state, so it does not need
// a leader. Each page has a note unless the leader has confirmed that this state is current.
type browser struct {
	db    *replkv.DB
	local localStore
	id    string // ID of the member
	hide  func(key string) bool
}

// indexRoot matches what a default IndexPrefix adds to the prefix of its table.
var indexRoot = regexp.MustCompile(`(^|[^\pL\pN])_index/`)

// newBrowser returns a browser that leaves out the keys for which hide, which may be nil, returns true.
func newBrowser(db *replkv.DB, hide func(key string) bool) *browser {
	return &browser{
		db:    db,
		local: localStore{db},
		id:    db.Status().ID,
		hide: func(key string) bool {
			if hide == nil {
				return false
			}
			inTable := indexRoot.ReplaceAllString(key, "$1")
			return hide(key) || inTable != key && hide(inTable)
		},
	}
}

// routes returns the handlers by their paths. Searches for queues can take long, so they have slots
// of their own.
func (b *browser) routes() map[string]http.Handler {
	keys := make(chan struct{}, keysAtOnce)
	return map[string]http.Handler{
		"/keys":   b.limited("keys", keys, b.list),
		"/key":    b.limited("keys", keys, b.show),
		"/value":  b.limited("keys", keys, b.download),
		"/layers": b.limited("layers", make(chan struct{}, keysAtOnce), b.layers),
		"/jobs":   b.limited("layers", make(chan struct{}, keysAtOnce), b.jobs),
	}
}

// limited makes a request return after keysTimeout, even if the disk hangs. Requests that hang keep
// their slots, which limits how many there can be.
func (b *browser) limited(tab string, slots chan struct{}, answer func(http.ResponseWriter, *http.Request, header)) http.Handler {
	top := header{
		Member: b.id,
		Tab:    tab,
	}
	var late bytes.Buffer
	timedOut := form{
		header: top,
		Error:  "The member did not read the keys in time. Try again. If this goes on, check its disk.",
	}
	if err := pages.ExecuteTemplate(&late, "unavailable", timedOut); err != nil {
		late.WriteString(err.Error())
	}
	h := func(w http.ResponseWriter, r *http.Request) {
		top := top
		top.Note = b.staleNote(r.Context()) // before the slot, so that waiting for the leader holds up no other request
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			answer(w, r, top)
		case <-time.After(slotTimeout):
			renderAs(w, http.StatusServiceUnavailable, "unavailable", form{
				header: top,
				Error:  "Too many other requests for this tab are in progress. Try again.",
			})
		}
	}
	return http.TimeoutHandler(http.HandlerFunc(h), keysTimeout, late.String())
}

// staleNote returns "" once this member has every write that was acknowledged before the call.
// Otherwise it says why the member may be behind.
func (b *browser) staleNote(ctx context.Context) string {
	s := b.db.Status()
	if note := quorumNote(&s); note != "" || s.Err != nil {
		return note
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if _, err := b.db.Revision(ctx); err != nil {
		return "This member could not confirm with a quorum that it has the newest data, and may be behind."
	}
	return ""
}

// withinSearchTime returns a context that ends searchTimeout after the request has arrived.
func withinSearchTime(r *http.Request) (context.Context, context.CancelFunc) {
	end, _ := r.Context().Deadline() // set by limited
	return context.WithDeadline(r.Context(), end.Add(searchTimeout-keysTimeout))
}

// localStore is a store that reads the member's own state.
type localStore struct{ kv.Store }

func (s localStore) Get(ctx context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	return s.Store.Get(ctx, key, append(slices.Clip(opts), kv.Local())...)
}

func (s localStore) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	return s.Store.Scan(ctx, r, append(slices.Clip(opts), kv.Local())...)
}

func (s localStore) Count(ctx context.Context, r kv.Range, opts ...kv.ReadOption) (int64, error) {
	return s.Store.Count(ctx, r, append(slices.Clip(opts), kv.Local())...)
}

func (s localStore) Revision(ctx context.Context, opts ...kv.ReadOption) (kv.Revision, error) {
	return s.Store.Revision(ctx, append(slices.Clip(opts), kv.Local())...)
}
