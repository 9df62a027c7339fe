package statuspage

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

// form contains what all of the key browser's pages have at the top.
type form struct {
	header
	Prefix   string // as entered by the user
	Key      string
	Revision string // empty for the newest revision
	Error    string

	at replkv.Revision // Revision as a number; 0 for the newest
}

var (
	// groupedDigits matches a number with thousands separators, as the overview shows revisions.
	groupedDigits = regexp.MustCompile(`^\d{1,3}([,\pZ]\d{3})+$`)
	notDigit      = regexp.MustCompile(`\D`)
)

// parseForm reads the parameters of a request. Links give a key's bytes in "key". A browser would
// change some of those bytes in a form, so forms send "name", which is the key as the page shows it.
func parseForm(r *http.Request, top header) form {
	f := form{
		header:   top,
		Prefix:   r.FormValue("prefix"),
		Key:      r.FormValue("key"),
		Revision: strings.TrimSpace(r.FormValue("revision")),
	}
	if name := r.FormValue("name"); name != "" {
		f.Key = parseKey(name)
	}
	if groupedDigits.MatchString(f.Revision) {
		f.Revision = notDigit.ReplaceAllString(f.Revision, "")
	}
	if f.Revision == "" {
		return f
	}
	rev, err := strconv.ParseInt(f.Revision, 10, 64)
	if err != nil || rev <= 0 {
		f.Error = fmt.Sprintf("%q is not a revision, which is a number above 0.", f.Revision)
	}
	f.at = replkv.Revision(rev)
	return f
}

// fail shows err, unless it is nil.
func (f *form) fail(err error) {
	var compacted *kv.CompactedError
	switch {
	case err == nil:
	case errors.Is(err, replkv.ErrNotFound):
		f.Error = "There is no such key at this revision. If it was deleted, enter an earlier revision."
	case errors.As(err, &compacted):
		f.Error = fmt.Sprintf("This revision is no longer kept. The oldest one is %d.", compacted.Compacted)
	case errors.Is(err, replkv.ErrFutureRevision):
		f.Error = "This member has not reached that revision yet."
	default:
		f.Error = "The keys cannot be read: " + err.Error()
	}
}

// folder is a link in the path above a list or a key.
type folder struct {
	Name   string
	Prefix string
}

// Path returns the folders that contain the page's key or prefix, from the outermost one. A deep
// key gets only its first folders, because each link repeats the ones before it.
func (f form) Path() (path []folder) {
	const maxFolders = 16
	key, prefix := f.Key, ""
	if key == "" {
		key = parseKey(f.Prefix)
	}
	for name := range strings.SplitAfterSeq(key, separator) {
		if !strings.HasSuffix(name, separator) || len(path) == maxFolders {
			break
		}
		prefix += name
		path = append(path, folder{name, prefix})
	}
	return path
}
