// Package replkvcertmagic keeps certmagic's certificates, accounts and locks in a replkv store:
//
//	certmagic.Default.Storage = replkvcertmagic.New(replkv.SubStore(db, "certmagic/"))
//
// All servers that share the store also share their certificates, and order each only once.
//
// # Without a quorum
//
// A Storage keeps the files that it has read or written in memory. If the store does not answer in
// time, reads use a member's copy or that memory, whichever is newer. So a server keeps serving its
// sites, and reads its own writes. Reads below certificates/ and ocsp/ then also answer with
// [fs.ErrNotExist], because certmagic gives up on any other error. Other reads answer only with a
// file that exists, because Caddy would overwrite its root after a false miss. Most other calls
// wait until the quorum is back or their context is done.
//
// The reads of a caller that holds a lock are linearizable. So use one Storage for each store in a
// process. The exception is an authority's key, for a second after its certificate was read without
// the quorum: the two must match.
package replkvcertmagic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

// files is the prefix of each file's key. Its value is the time of the write in RFC 3339, a line
// feed, and the content. Storage.Cipher encrypts that value as a whole.
const files = "files/"

// Storage is safe for concurrent use.
type Storage struct {
	// Logger is told why a call waits for long, and when reads do without the store. The default is
	// [slog.Default]. Set it before the first call.
	Logger *slog.Logger

	// Cipher encrypts each file. Set it before the first call. A file that it cannot decrypt is an
	// error, and so is an encrypted file without a Cipher.
	Cipher *encrypt.Cipher

	store        concurrency.Store
	quorum, copy source
	budget       budget
	memory       memory
	locks        locks
	making       authorities
	oldPairs     sync.Map // by a name without its extension; see notePair
	issued       sync.Map // by a site's directory: an *issuedOrder
	logged       sync.Map // by the kind of a line: when it was last logged
}

var (
	_ certmagic.Storage          = (*Storage)(nil)
	_ certmagic.TryLocker        = (*Storage)(nil)
	_ certmagic.LockLeaseRenewer = (*Storage)(nil)
)

// New returns a Storage that uses the keys below "files/" and "locks/" in a store, such as a
// *replkv.DB or a *client.Client.
func New(store concurrency.Store) *Storage {
	return &Storage{store: store, quorum: source{store: store, age: kv.MaxStaleness(0)}, copy: source{store: store, age: kv.Local()},
		locks: locks{held: map[string]*lock{}, orphans: draft{}}}
}

func (s *Storage) String() string { return "replkv" }

// clean returns a name without empty or relative parts, as a file system would see it. The root is
// "".
func clean(name string) string { return path.Clean("/" + name)[1:] }

// below returns the prefix of the keys in a directory.
func below(name string) string { return strings.TrimSuffix(files+name, "/") + "/" }

func within(name, dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }

func failed(op, name string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, kv.ErrNotFound) {
		err = fs.ErrNotExist
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

func (s *Storage) decode(item kv.Item) (modified time.Time, content []byte, err error) {
	value := item.Value
	if s.Cipher != nil {
		value, err = s.Cipher.Decrypt(value)
	} else if encrypt.IsEncrypted(value) {
		err = fmt.Errorf("%w: the file is encrypted, but this server has no key", encrypt.ErrWrongKey)
	}
	if err != nil {
		return modified, nil, fmt.Errorf("%w: %w", kv.ErrUndecodable, err)
	}
	head, content, ok := bytes.Cut(value, []byte("\n"))
	if !ok || modified.UnmarshalText(head) != nil {
		return modified, nil, fmt.Errorf("%w: the key %q was not written by this package", kv.ErrUndecodable, item.Key)
	}
	return modified, content, nil
}

// checkKey returns an error if this process has seen one of the files, and lacks its key. After any
// error of Load, certmagic replaces a staple, and Caddy deletes the keys of Encrypted Client Hello.
func (s *Storage) checkKey(names ...string) error {
	for _, name := range names {
		if known := s.memory.get(name).value; known != nil {
			if _, _, err := s.decode(kv.Item{Value: known}); errors.Is(err, encrypt.ErrWrongKey) || errors.Is(err, encrypt.ErrNotEncrypted) {
				return err
			}
		}
	}
	return nil
}

// Store writes a file. Under the lock of a site, its key, certificate and metadata reach the other
// servers together, with the last of them. So do the certificate and the key of Caddy's own
// authority: once a certificate below pki/authorities/ has been loaded, a new one is written only
// with its key.
func (s *Storage) Store(ctx context.Context, name string, content []byte) (err error) {
	if name = clean(name); name == "" {
		return failed("store", name, fs.ErrInvalid)
	}
	defer s.watch("store", name)()
	value := append([]byte(time.Now().UTC().Format(time.RFC3339Nano)+"\n"), content...)
	if s.Cipher != nil {
		value = s.Cipher.Encrypt(value)
	}
	if err := s.checkKey(name); err != nil {
		return failed("store", name, err)
	}
	if authorityLock(name) != "" {
		if cert, paired := s.making.pairing(name, value); cert != nil {
			return failed("store", name, s.savePair(ctx, name, value, cert))
		} else if paired {
			return nil
		}
	}
	switch due := s.locks.collect(name, value); len(due) {
	case 0:
	case 1:
		err = s.write(ctx, name, nil, due)
	default:
		err = s.save(ctx, name, due)
	}
	return failed("store", name, err)
}

// Delete removes a file, or a directory with all that it contains. It refuses the root, files that
// it has failed to decrypt, and a certificate after the loss of the lock under which certmagic has
// decided to delete it.
func (s *Storage) Delete(ctx context.Context, name string) error {
	if name = clean(name); name == "" {
		return failed("delete", name, fs.ErrInvalid)
	}
	if s.locks.undoes(name) {
		return nil
	}
	if err := s.checkKey(s.memory.namesWithin(name)...); err != nil {
		return failed("delete", name, err)
	}
	defer s.watch("delete", name)()
	guards, gone := s.locks.guards(name), draft{name: nil, name + "/": nil}
	err := s.write(ctx, name, guards, gone)
	if errors.Is(err, kv.ErrTooLarge) && len(guards) == 0 {
		if _, err = kv.ClearRange(ctx, s.store, kv.Prefix(below(name))); err == nil {
			err = s.write(ctx, name, nil, gone)
		}
	}
	return failed("delete", name, err)
}

// write applies changes if the guards hold.
func (s *Storage) write(ctx context.Context, name string, guards []kv.Compare, changes draft) error {
	do := func(ctx context.Context) error {
		res, err := s.commit(ctx, kv.Txn{If: guards}, changes)
		if err == nil && !res.Succeeded {
			return ErrLockLost
		}
		return err
	}
	switch {
	case within(name, "ocsp"): // only a cache, which certmagic writes while it loads a certificate
		return s.quorum.try(ctx, briefTimeout, do)
	case name == lastClean, len(guards) > 0: // the guards do not outlast an outage
		return s.quorum.once(ctx, do)
	}
	return s.quorum.await(ctx, do)
}

// commit runs t with the changes as its Then. Every write of a file goes through it, so that memory
// has them all.
func (s *Storage) commit(ctx context.Context, t kv.Txn, changes draft) (kv.TxnResult, error) {
	t.Then = changes.ops()
	seen, _ := s.memory.revisions()
	res, err := s.store.Txn(ctx, t)
	if err == nil && res.Succeeded {
		s.memory.record(changes, res.Revision, seen, true)
	}
	return res, err
}

// Load returns the content of a file.
func (s *Storage) Load(ctx context.Context, name string) ([]byte, error) {
	name = clean(name)
	defer s.watch("load", name)()
	content, err := s.load(ctx, name)
	if lock := authorityLock(name); lock != "" {
		if errors.Is(err, fs.ErrNotExist) {
			content, err = s.loadMissing(ctx, name, lock)
		}
		if missed := errors.Is(err, fs.ErrNotExist); missed || err == nil {
			s.making.loaded.Store(name, missed)
		}
	}
	return content, err
}

func (s *Storage) load(ctx context.Context, name string) (content []byte, err error) {
	n := need{content: true}
	// Maintenance must not wait, and has no deadline. A handshake loads only a certificate that its
	// server lacks, and would order one after a miss.
	if _, limited := ctx.Deadline(); within(name, "ocsp") || (serving(name) && handshake(ctx) == nil && !limited) {
		n.unknown = kv.ErrNotFound
	}
	value, err := s.value(ctx, name, n)
	if err == nil {
		_, content, err = s.decode(kv.Item{Key: files + name, Value: bytes.Clone(value)})
	}
	return content, failed("load", name, err)
}

// Exists reports whether a file or a directory exists. It is also false after an error.
//
// If neither the store nor a copy answers during a handshake, it is true for the files of a
// certificate that this Storage has never read. certmagic then asks about a certificate in its
// cache, and would hold up the handshake for a new order.
func (s *Storage) Exists(ctx context.Context, name string) bool {
	if name = clean(name); name == "" {
		return true
	}
	defer s.watch("exists", name)()
	var n need
	isFile := bundle(name) != nil
	if !isFile || (serving(name) && handshake(ctx) != nil) {
		n.unknown = errUnknown
	}
	if _, err := s.value(ctx, name, n); err == nil || isFile {
		return err == nil || err == errUnknown
	}
	return s.readDir(ctx, name, false, func(ctx context.Context, age kv.ReadOption) error {
		if _, err := s.store.Get(ctx, files+name, age); !errors.Is(err, kv.ErrNotFound) {
			return err
		}
		for _, err := range s.store.Scan(ctx, kv.Prefix(below(name)), age, kv.KeysOnly(), kv.Limit(1)) {
			return err
		}
		return kv.ErrNotFound
	}) == nil
}

// Stat describes a file or a directory. A directory has the time of its newest file, by the clock
// of the server that wrote it.
func (s *Storage) Stat(ctx context.Context, name string) (info certmagic.KeyInfo, err error) {
	key := name
	name = clean(name)
	defer s.watch("stat", name)()
	describe := func(value []byte) error {
		modified, content, err := s.decode(kv.Item{Key: files + name, Value: value})
		info = certmagic.KeyInfo{Key: key, Modified: modified, Size: int64(len(content)), IsTerminal: true}
		return err
	}
	if value, err := s.value(ctx, name, need{unknown: errUnknown}); err == nil {
		err = describe(value)
		return info, failed("stat", name, err)
	} else if errors.Is(err, kv.ErrNotFound) && bundle(name) != nil { // it is no directory
		return info, failed("stat", name, err)
	}
	err = s.readDir(ctx, name, false, func(ctx context.Context, age kv.ReadOption) error {
		info = certmagic.KeyInfo{Key: key}
		item, err := s.store.Get(ctx, files+name, age)
		if err == nil {
			return describe(item.Value)
		} else if !errors.Is(err, kv.ErrNotFound) {
			return err
		}
		found := name == ""
		for item, err := range s.store.Scan(ctx, kv.Prefix(below(name)), age) {
			if err != nil {
				return err
			}
			if modified, _, _ := s.decode(item); modified.After(info.Modified) {
				info.Modified = modified
			}
			found = true
		}
		if !found {
			return kv.ErrNotFound
		}
		return nil
	})
	return info, failed("stat", name, err)
}

// List returns the files and directories in a directory, in order. A directory exists only while it
// contains a file. Without a quorum, it waits only below acme/ and ech/. Elsewhere, it fails after
// 5 s if no member's copy can answer.
func (s *Storage) List(ctx context.Context, name string, recursive bool) (names []string, err error) {
	name = clean(name)
	defer s.watch("list", name)()
	if name == "" { // "caddy storage export" has no timeout, and could not say what it waits for
		if err := s.quorum.attempt(ctx, probeTimeout, s.quorum.probe); err != nil {
			return nil, failed("list", name, err)
		}
	}
	delimiter := "/"
	if recursive {
		delimiter = ""
	}
	err = s.readDir(ctx, name, true, func(ctx context.Context, age kv.ReadOption) error {
		names = nil
		for entry, err := range kv.List(ctx, s.store, below(name), delimiter, age, kv.KeysOnly()) {
			if err != nil {
				return err
			}
			for found := clean(strings.TrimPrefix(entry.Key, files)); len(found) > len(name); found = clean(path.Dir(found)) {
				names = append(names, found)
			}
		}
		if len(names) > 0 || name == "" {
			return nil
		}
		_, err := s.store.Get(ctx, files+name, age) // a file has an empty list
		return err
	})
	if err != nil {
		return nil, failed("list", name, err)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
