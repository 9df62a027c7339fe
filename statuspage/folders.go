package statuspage

import (
	"context"
	"iter"
	"net/http"
	"slices"

	"github.com/replkv/replkv/kv"
)

// separator ends the name of a folder.
const separator = "/"

// hiddenKeysRead is how many keys of a folder are read in search of one that is not hidden.
const hiddenKeysRead = 1000

const keysOnPage = 50

// listPage contains the data for a list of keys and folders.
type listPage struct {
	form
	Entries []kv.ListEntry
	Before  string // the previous page ends before this key or folder
	After   string // the next page begins after this key or folder
}

// list shows the keys and folders that begin with a prefix.
func (b *browser) list(w http.ResponseWriter, r *http.Request, top header) {
	p := &listPage{form: parseForm(r, top)}
	if p.Error == "" {
		p.fail(b.turnPage(r.Context(), p, r.FormValue("after"), r.FormValue("before")))
	}
	render(w, "keys", p)
}

// turnPage fills the page with the entries that precede before, if that is set, and otherwise with
// those that follow after.
func (b *browser) turnPage(ctx context.Context, p *listPage, after, before string) error {
	store := resumed{
		KV:     b.local,
		after:  after,
		before: before,
	}
	more, err := b.entries(ctx, p, store)
	earlier, later := after != "", more
	if before != "" {
		slices.Reverse(p.Entries)
		earlier, later = more, true
	}
	if len(p.Entries) == 0 {
		if err == nil && (after != "" || before != "") { // the keys on that side have been deleted
			return b.turnPage(ctx, p, "", "")
		}
		return err
	}
	if earlier {
		p.Before = p.Entries[0].Key
	}
	if later {
		p.After = p.Entries[len(p.Entries)-1].Key
	}
	return err
}

// entries fills the page, and reports whether more entries follow in the direction of the scan. It
// lists only keys, because List also reads keys inside folders, and then reads the values that it shows.
func (b *browser) entries(ctx context.Context, p *listPage, store resumed) (more bool, _ error) {
	size, listed := 0, p.at
	opts := []kv.ScanOption{kv.AtRevision(p.at), kv.KeysOnly(), kv.ReadAt(&listed)}
	if store.before != "" {
		opts = append(opts, kv.Reverse())
	}
	for e, err := range kv.List(ctx, store, parseKey(p.Prefix), separator, opts...) {
		if err != nil {
			return false, err
		}
		if hidden, err := b.hidden(ctx, e, listed); err != nil {
			return false, err
		} else if hidden || e.Key <= store.after { // the previous page has ended with this folder
			continue
		}
		if len(p.Entries) == keysOnPage || size > readBytes {
			return true, nil
		}
		if !e.Group {
			if e.Item, err = b.local.Get(ctx, e.Key, kv.AtRevision(listed)); err != nil {
				return false, err
			}
		}
		p.Entries = append(p.Entries, e)
		size += len(e.Value)
	}
	return false, nil
}

// hidden reports whether an entry must be left out. A folder is shown only if it has a visible key,
// because its name is a part of its keys.
func (b *browser) hidden(ctx context.Context, e kv.ListEntry, rev kv.Revision) (bool, error) {
	if !e.Group {
		return b.hide(e.Key), nil
	}
	return b.allHidden(ctx, e.Key, rev)
}

// allHidden reports whether none of the first keys with a prefix is visible.
func (b *browser) allHidden(ctx context.Context, prefix string, rev kv.Revision) (bool, error) {
	for item, err := range b.local.Scan(ctx, kv.Prefix(prefix), kv.AtRevision(rev), kv.KeysOnly(), kv.Limit(hiddenKeysRead)) {
		if err != nil || !b.hide(item.Key) {
			return false, err
		}
	}
	return true, nil
}

// resumed is a store whose scans stay between two keys. It lets List continue where another page
// has ended.
type resumed struct {
	kv.KV
	after  string // "" for no limit
	before string // "" for no limit
}

func (s resumed) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	if s.after != "" {
		r = r.After(s.after)
	}
	if s.before != "" {
		r = r.Before(s.before)
	}
	return s.KV.Scan(ctx, r, opts...)
}
