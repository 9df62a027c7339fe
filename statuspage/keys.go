package statuspage

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/internal/upkeep/inventory"
	"github.com/replkv/replkv/kv"
)

// Limits for requests to the key browser.
const (
	keysTimeout   = 5 * time.Second
	keysAtOnce    = 4 // concurrent requests
	keysOnPage    = 50
	versionsShown = 10
	readBytes     = 1 << 20 // total size of the values read; reading stops after the one that exceeds it
	shownBytes    = 8 << 10 // per value
)

// browser shows keys. It reads only this member's own state, so it does not need a leader.
type browser struct {
	db    *replkv.DB
	id    string        // ID of the member
	slots chan struct{} // holds an element for each request in progress
	hide  func(key string) bool
}

func newBrowser(db *replkv.DB) *browser {
	return &browser{db, db.Status().ID, make(chan struct{}, keysAtOnce), func(string) bool { return false }}
}

// limited makes a request return after keysTimeout, even if the disk hangs. Requests that hang keep
// their slots, which limits how many there can be.
func (b *browser) limited(answer http.HandlerFunc) http.Handler {
	h := func(w http.ResponseWriter, r *http.Request) {
		select {
		case b.slots <- struct{}{}:
			defer func() { <-b.slots }()
			answer(w, r)
		default:
			http.Error(w, "Too many requests for keys are in progress. Try again.", http.StatusServiceUnavailable)
		}
	}
	return http.TimeoutHandler(http.HandlerFunc(h), keysTimeout, "The member did not read the keys in time. Check its disk.")
}

// keysPage contains the data for all of the key browser's pages.
type keysPage struct {
	header
	Prefix   string // as entered by the user
	Revision string // empty for the newest revision
	Error    string

	Entries []kv.ListEntry
	More    string // the next page begins after this key or folder

	Queues  []inventory.Queue
	Indexes []inventory.Index

	Key      string
	Versions []replkv.Item // newest first
	Older    replkv.Revision
	End      string // why there are no older versions
	Hex      bool
}

// page parses the form, which is the same on both pages.
func (b *browser) page(r *http.Request) (*keysPage, replkv.Revision) {
	p := &keysPage{header: header{b.id, "keys"}, Prefix: r.FormValue("prefix"), Revision: r.FormValue("revision"), Key: r.FormValue("key")}
	p.Hex = !slices.Contains([]string{"", "0", "false"}, input.Switch(strings.ToLower(r.FormValue("hex"))))
	if p.Revision == "" {
		return p, 0
	}
	rev, err := strconv.ParseInt(p.Revision, 10, 64)
	if err != nil || rev <= 0 {
		p.Error = fmt.Sprintf("%q is not a revision, which is a number above 0.", p.Revision)
	}
	return p, replkv.Revision(rev)
}

// show shows a key with its earlier versions.
func (b *browser) show(w http.ResponseWriter, r *http.Request) {
	p, rev := b.page(r)
	if p.Error == "" {
		p.fail(b.versions(r, p, rev))
	}
	render(w, "key", p)
}

// versions reads the newest version first. It finds each earlier version by reading at the revision
// just before the later version was written.
func (b *browser) versions(r *http.Request, p *keysPage, rev replkv.Revision) error {
	if b.hide(p.Key) {
		return replkv.ErrNotFound
	}
	for size := 0; len(p.Versions) < versionsShown && size <= readBytes; {
		item, err := b.db.Get(r.Context(), p.Key, replkv.Local(), replkv.AtRevision(rev))
		if errors.Is(err, replkv.ErrCompacted) && len(p.Versions) > 0 {
			p.End = "Older versions are no longer kept."
			return nil
		}
		if err != nil {
			return err
		}
		p.Versions = append(p.Versions, item)
		if item.Version == 1 {
			p.End = fmt.Sprintf("The key was created at revision %d.", item.CreateRevision)
			return nil
		}
		size, rev = size+len(item.Value), item.ModRevision-1
	}
	p.Older = rev
	return nil
}

func (p *keysPage) fail(err error) {
	var compacted *kv.CompactedError
	switch {
	case err == nil:
	case errors.Is(err, replkv.ErrNotFound):
		p.Error = "There is no such key at this revision. If it was deleted, enter an earlier revision."
	case errors.As(err, &compacted):
		p.Error = fmt.Sprintf("This revision is no longer kept. The oldest one is %d.", compacted.Compacted)
	case errors.Is(err, replkv.ErrFutureRevision):
		p.Error = "This member has not reached that revision yet."
	default:
		p.Error = "The keys cannot be read: " + err.Error()
	}
}

// keyText returns a key as it is shown on the page. A key that contains unprintable characters is
// quoted as in Go.
func keyText(key string) string {
	if strings.HasPrefix(key, `"`) || !printable(key) {
		return strconv.Quote(key)
	}
	return key
}

// parseKey reverses keyText, so that users can search for every key that the page shows.
func parseKey(text string) string {
	if strings.HasPrefix(text, `"`) {
		if key, err := strconv.Unquote(text); err == nil {
			return key
		}
	}
	return text
}

// printable is stricter than isText, because two keys that differ in a space or a joiner must not look the same.
func printable(key string) bool {
	return utf8.ValidString(key) && !strings.ContainsFunc(key, func(r rune) bool { return !unicode.IsPrint(r) })
}

// preview returns the beginning of a value on one line.
func preview(value []byte) string {
	const most = 80
	if sealed.Is(value) {
		return sealed.Describe(value)
	}
	text := strings.Map(onOneLine, string(value[:min(len(value), 4*most)]))
	if runes := []rune(text); len(runes) > most {
		text = string(runes[:most]) + "..."
	}
	return escapeInvisible(text)
}

func onOneLine(r rune) rune {
	switch {
	case isLayout(r):
		return ' '
	case r < ' ':
		return '\uFFFD'
	}
	return r
}

// AsHex reports whether to show a value as a hex dump, because the user requested it or
// because it is not text.
func (p *keysPage) AsHex(value []byte) bool {
	return p.Hex || (!sealed.Is(value) && !isText(value))
}

// JSON returns a value indented, or "" unless it is JSON that can be shown as text.
func (p *keysPage) JSON(value []byte) string {
	if p.AsHex(value) {
		return ""
	}
	return escapeInvisible(indentJSON(value))
}

// Value returns the beginning of a value as shown on the page.
func (p *keysPage) Value(value []byte) string {
	shown := value[:min(len(value), shownBytes)]
	if p.AsHex(value) {
		return hex.Dump(shown)
	}
	if sealed.Is(value) {
		return sealed.Describe(value)
	}
	return escapeInvisible(strings.ToValidUTF8(string(shown), "")) // the last character may have been cut off
}

// Rest returns how many bytes Value leaves out.
func (p *keysPage) Rest(value []byte) int { return max(0, len(value)-shownBytes) }
