package statuspage

import (
	"context"
	"iter"
	"net/http"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

// separator ends the name of a folder.
const separator = "/"

// hiddenKeysRead is how many keys of a folder are read in search of one that is not hidden.
const hiddenKeysRead = 1000

// list shows the keys and folders that begin with a prefix.
func (b *browser) list(w http.ResponseWriter, r *http.Request) {
	p, rev := b.page(r)
	if p.Error == "" {
		p.fail(b.entries(r.Context(), p, r.FormValue("after"), rev))
	}
	render(w, "keys", p)
}

// entries fills the page with the entries that follow after. It lists only keys, because List also
// reads keys inside folders, and then reads the values that it shows.
func (b *browser) entries(ctx context.Context, p *keysPage, after string, rev replkv.Revision) error {
	size, listed := 0, rev
	for e, err := range kv.List(ctx, resumed{b.db, after}, parseKey(p.Prefix), separator, replkv.Local(), replkv.AtRevision(rev), replkv.KeysOnly(), replkv.ReadAt(&listed)) {
		if err != nil {
			return err
		}
		if hidden, err := b.hidden(ctx, e, listed); err != nil {
			return err
		} else if hidden || e.Key <= after { // the previous page has ended with this folder
			continue
		}
		if len(p.Entries) == keysOnPage || size > readBytes {
			p.More = p.Entries[len(p.Entries)-1].Key
			break
		}
		if !e.Group {
			if e.Item, err = b.db.Get(ctx, e.Key, replkv.Local(), replkv.AtRevision(listed)); err != nil {
				return err
			}
		}
		p.Entries, size = append(p.Entries, e), size+len(e.Value)
	}
	return nil
}

// hidden reports whether an entry must be left out. A folder is shown only if it has a visible key,
// because its name is a part of its keys.
func (b *browser) hidden(ctx context.Context, e kv.ListEntry, rev replkv.Revision) (bool, error) {
	if !e.Group {
		return b.hide(e.Key), nil
	}
	for item, err := range b.db.Scan(ctx, replkv.Prefix(e.Key), replkv.Local(), replkv.AtRevision(rev), replkv.KeysOnly(), replkv.Limit(hiddenKeysRead)) {
		if err != nil || !b.hide(item.Key) {
			return false, err
		}
	}
	return true, nil
}

// resumed is a store whose scans begin after a key. It lets List continue where the previous page
// has ended.
type resumed struct {
	kv.KV
	after string // "" on the first page
}

func (s resumed) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	if s.after != "" {
		r = r.After(s.after)
	}
	return s.KV.Scan(ctx, r, opts...)
}

// folder is a link in the path above a list or a key.
type folder struct{ Name, Prefix string }

// Path returns the folders that contain the page's key or prefix, from the outermost one. A deep
// key gets only its first folders, because each link repeats the ones before it.
func (p *keysPage) Path() (path []folder) {
	const most = 16
	key, prefix := p.Key, ""
	if key == "" {
		key = parseKey(p.Prefix)
	}
	for name := range strings.SplitAfterSeq(key, separator) {
		if !strings.HasSuffix(name, separator) || len(path) == most {
			break
		}
		prefix += name
		path = append(path, folder{name, prefix})
	}
	return path
}
