// Package roster keeps what etcd's API reports about members and the store does not know: names,
// peer URLs and client URLs.
//
// Every member has a copy in a file, and members merge their copies through the peer port. A change
// succeeds once a majority of the voters has stored it, and a linearizable list asks a majority.
// The roster is not stored under a key, because each start would then use up a revision, which
// etcd's clients would notice. The store alone decides who is a member and who votes.
package roster

import (
	"bytes"
	"context"
	"crypto/fips140"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/store/disk"
)

// FileName is the roster's file in a member's directory.
const FileName = "roster.json"

// Config configures a Roster.
type Config struct {
	Dir string
	Log *slog.Logger
	// Listen is one of this member's peer URLs. Its scheme is used for members whose URLs are
	// unknown.
	Listen endpoint.URL
	// Dial connects to a member, with TLS if necessary.
	Dial func(context.Context, endpoint.URL) (net.Conn, error)
	// Check returns an error if this member could not connect to a URL.
	Check       func(endpoint.URL) error
	MaxLearners int    // 0: no limit
	Name        string // of this member
}

// Self describes this member.
type Self struct {
	ID, Name   string
	Token      string // the store's ClusterToken
	ClientURLs []string
}

// Roster is a member's copy of the roster. It is safe for concurrent use after Attach.
type Roster struct {
	cfg  Config
	self Self
	db   *replkv.DB // nil before Attach

	changing chan struct{} // held during Add and Update; capacity 1

	saving sync.Mutex // held while the file is written; protects saved
	saved  []byte

	mu sync.Mutex // protects the fields below
	fileContent
	unshared bool // this member has changed its own entry, and a majority may not have it
	replaced bool // this member was removed, and its entry waits for a new member with the same ID
}

// Load reads the roster of a directory, which need not exist. A damaged file counts as empty,
// because the other members have the same content.
func Load(cfg Config) (*Roster, error) {
	r := &Roster{cfg: cfg, changing: make(chan struct{}, 1)}
	b, err := os.ReadFile(r.path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err == nil {
		if err := r.fileContent.decode(b); err != nil {
			cfg.Log.Warn("ignoring the damaged list of names and URLs", "file", r.path(), "error", err)
			r.fileContent = fileContent{}
		}
	}
	if r.Entries == nil {
		r.Entries = table{}
	}
	r.saved = b
	return r, nil
}

func (r *Roster) path() string { return filepath.Join(r.cfg.Dir, FileName) }

// ID returns the ID that etcd gives to an initial member.
func ID(urls endpoint.List, token string) string {
	var sum [sha1.Size]byte
	fips140.WithoutEnforcement(func() { // the ID is only a name, and protects nothing
		sum = sha1.Sum([]byte(strings.Join(slices.Sorted(slices.Values(urls.Texts())), "") + token))
	})
	return fmt.Sprintf("%016x", binary.BigEndian.Uint64(sum[:]))
}

// freeID is like ID, but avoids the ID of a member that has moved away from these URLs.
func freeID(members []replkv.Member, urls endpoint.List, token string) string {
	for isMember(members, ID(urls, token)) {
		token += "+"
	}
	return ID(urls, token)
}

// Guess records an entry of --initial-cluster. Anything that members or operators write replaces
// it.
func (r *Roster) Guess(id, name string, urls endpoint.List) {
	r.mu.Lock()
	defer r.mu.Unlock()
	guess := entry{Peer: peerPart{URLs: urls.Texts()}, About: aboutPart{Name: name}}
	if _, known := r.Entries[id]; !known && guess.check() == nil {
		r.Entries[id] = guess
	}
}

// Begin records the peer URLs of this member, whose ID is id, unless they are known already.
// advertised is the value of --initial-advertise-peer-urls, or nil.
func (r *Roster) Begin(id string, urls, advertised endpoint.List) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Entries[id].Peer.Version == 0 {
		r.moveLocked(id, urls)
	}
	r.Advertised = advertised.Texts()
}

// Locate returns the peer URLs of this member at a later start, or nil if they are unknown.
// advertised replaces them if it has changed since the last start. Otherwise the roster decides, so
// that an outdated flag does not undo a MemberUpdate.
func (r *Roster) Locate(id string, advertised endpoint.List) endpoint.List {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Entries[id].Peer.Version == 0 {
		return nil
	}
	if advertised != nil {
		if !slices.Equal(r.Advertised, advertised.Texts()) {
			r.moveLocked(id, advertised)
		}
		r.Advertised = advertised.Texts()
	}
	return r.Entries[id].urls()
}

func (r *Roster) moveLocked(id string, urls endpoint.List) {
	e := r.Entries[id]
	e.Peer.Version, e.Peer.URLs = r.Entries.next(), urls.Texts()
	r.Entries[id] = e
}

// Attach connects the roster to the open store, and records this member's name and client URLs.
func (r *Roster) Attach(db *replkv.DB, self Self) {
	r.db, r.self = db, self
	r.mu.Lock()
	r.unshared = true
	r.mu.Unlock()
	if err := r.merge(nil); err != nil { // a member must start on a full disk
		r.cfg.Log.Warn("cannot store the members' names and URLs", "error", err)
	}
}

// merge takes over what is newer in another copy, and writes the file if it has changed.
func (r *Roster) merge(other table) error {
	r.mu.Lock()
	before := r.Entries[r.self.ID]
	r.Entries.merge(other)
	e := r.Entries[r.self.ID]
	r.replaced = r.replaced || (e.awaited() && before.About.Version > 0 && !before.awaited())
	if r.db != nil && !r.replaced && (e.About.Version == 0 || e.About.Name != r.self.Name || !slices.Equal(e.About.ClientURLs, r.self.ClientURLs)) {
		e.About = aboutPart{Version: r.Entries.next(), Name: r.self.Name, ClientURLs: r.self.ClientURLs}
		r.Entries[r.self.ID], r.unshared = e, true
	}
	r.mu.Unlock()
	if r.db == nil {
		return nil // the store creates and locks the directory
	}
	return r.save()
}

// members returns the store's members, or those that were known last.
func (r *Roster) members() []replkv.Member {
	var now []replkv.Member
	if r.db != nil {
		for _, m := range r.db.Status().Members {
			now = append(now, m.Member)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(now) > 0 {
		r.Members = now
	}
	return r.Members
}

func (r *Roster) save() error {
	r.saving.Lock()
	defer r.saving.Unlock()
	members := r.members()
	r.mu.Lock()
	r.Entries.prune(members)
	b, err := r.fileContent.encode()
	r.mu.Unlock()
	if err != nil || bytes.Equal(b, r.saved) {
		return err
	}
	if err := r.db.Err(); err != nil { // the directory may no longer be locked
		return err
	}
	if err := disk.WriteFile(disk.Default, r.path(), b); err != nil {
		return err
	}
	r.saved = b
	return nil
}

type contextKey struct{}

// With returns a context from which package etcd takes the roster.
func With(ctx context.Context, r *Roster) context.Context {
	return context.WithValue(ctx, contextKey{}, r)
}

// From returns the roster of a context, or nil.
func From(ctx context.Context) *Roster {
	r, _ := ctx.Value(contextKey{}).(*Roster)
	return r
}
