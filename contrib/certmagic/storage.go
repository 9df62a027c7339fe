// Package replkvcertmagic keeps certmagic's certificates, accounts and locks in a replkv store:
//
//	certmagic.Default.Storage = replkvcertmagic.New(replkv.SubStore(db, "certmagic/"))
//
// All servers that share the store also share their certificates, and order each only once.
//
// # Without a quorum
//
// A server that embeds a member keeps serving from that member's copy. Reads below certificates/ and ocsp/ answer from it, also with
// [fs.ErrNotExist], because certmagic gives up on any other error. Other reads answer only if the copy has the file, because Caddy
// would overwrite its root after a false miss. All else waits until the quorum is back or its context is done.
//
// While a Storage holds a lock, its reads are linearizable. So use one Storage for each store in a process.
package replkvcertmagic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/replkv/replkv/concurrency"
	"github.com/replkv/replkv/kv"
)

// files is the prefix of each file's key. Its value is the time of the write in RFC 3339, a line feed, and the content.
const files = "files/"

// Storage is safe for concurrent use.
type Storage struct {
	store  concurrency.Store
	quorum quorum
	locks  locks
	making authorities
}

var (
	_ certmagic.Storage          = (*Storage)(nil)
	_ certmagic.TryLocker        = (*Storage)(nil)
	_ certmagic.LockLeaseRenewer = (*Storage)(nil)
)

// New returns a Storage that uses the keys below "files/" and "locks/" in a store, such as a *replkv.DB or a *client.Client.
func New(store concurrency.Store) *Storage {
	return &Storage{store: store, quorum: quorum{store: store}, locks: locks{held: map[string]*lock{}, orphans: draft{}}}
}

func (s *Storage) String() string { return "replkv" }

// clean returns a name without empty or relative parts, as a file system would see it. The root is "".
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

func decode(item kv.Item) (modified time.Time, content []byte, err error) {
	head, content, ok := bytes.Cut(item.Value, []byte("\n"))
	if !ok || modified.UnmarshalText(head) != nil {
		return modified, nil, fmt.Errorf("%w: the key %q was not written by this package", kv.ErrUndecodable, item.Key)
	}
	return modified, content, nil
}

// Store writes a file. Under the lock of a site, its key, certificate and metadata reach the other servers together, with the last of them.
// So do the certificate and the key of Caddy's own authority: once a certificate below pki/authorities/ has been loaded, a new one is written only with its key.
func (s *Storage) Store(ctx context.Context, name string, content []byte) (err error) {
	if name = clean(name); name == "" {
		return failed("store", name, fs.ErrInvalid)
	}
	value := append([]byte(time.Now().UTC().Format(time.RFC3339Nano)+"\n"), content...)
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
		err = s.write(ctx, name, nil, due.ops()...)
	default:
		err = s.save(ctx, name, due)
	}
	return failed("store", name, err)
}

// Delete removes a file, or a directory with all that it contains. It refuses the root, and a certificate after
// the loss of the lock under which certmagic has decided to delete it.
func (s *Storage) Delete(ctx context.Context, name string) error {
	if name = clean(name); name == "" {
		return failed("delete", name, fs.ErrInvalid)
	}
	if s.locks.undoes(name) {
		return nil
	}
	guards := s.locks.guards(name)
	err := s.write(ctx, name, guards, kv.DeleteOp(kv.Key(files+name)), kv.DeleteOp(kv.Prefix(below(name))))
	if errors.Is(err, kv.ErrTooLarge) && len(guards) == 0 {
		if _, err = kv.ClearRange(ctx, s.store, kv.Prefix(below(name))); err == nil {
			err = s.write(ctx, name, nil, kv.DeleteOp(kv.Key(files+name)))
		}
	}
	return failed("delete", name, err)
}

// write applies ops if the guards hold.
func (s *Storage) write(ctx context.Context, name string, guards []kv.Compare, ops ...kv.Op) error {
	do := func(ctx context.Context) error {
		res, err := s.store.Txn(ctx, kv.Txn{If: guards, Then: ops})
		if err == nil && !res.Succeeded {
			return ErrLockLost
		}
		return err
	}
	if within(name, "ocsp") { // only a cache, which certmagic writes while it loads a certificate
		return s.quorum.try(ctx, do)
	}
	return s.quorum.await(ctx, do)
}

// read calls do with the options of a linearizable read, or with those for the member's own copy. That copy's
// answer counts below certificates/ and ocsp/, and otherwise only if it is a hit and hitSuffices is set.
func (s *Storage) read(ctx context.Context, name string, hitSuffices bool, do func(context.Context, kv.ReadOption) error) error {
	anyAnswer := within(name, "certificates") || within(name, "ocsp")
	current := func(ctx context.Context) error { return do(ctx, kv.MaxStaleness(0)) }
	if !anyAnswer && !hitSuffices {
		return s.quorum.await(ctx, current)
	}
	return repeat(ctx, func(ctx context.Context) error {
		if s.locks.holdsAny() {
			return s.quorum.attempt(ctx, lockedPatience, current)
		}
		err := s.quorum.try(ctx, current)
		if !temporary(err) {
			return err
		}
		if err := do(ctx, kv.Local()); err == nil || anyAnswer && errors.Is(err, kv.ErrNotFound) {
			return err
		}
		return s.quorum.attempt(ctx, 0, current)
	})
}

// Load returns the content of a file.
func (s *Storage) Load(ctx context.Context, name string) ([]byte, error) {
	name = clean(name)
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
	if value := s.locks.heldBack(name); value != nil {
		_, content, err = decode(kv.Item{Value: bytes.Clone(value)})
		return content, err
	}
	err = s.read(ctx, name, true, func(ctx context.Context, age kv.ReadOption) error {
		item, err := s.store.Get(ctx, files+name, age)
		if err == nil {
			_, content, err = decode(item)
		}
		return err
	})
	return content, failed("load", name, err)
}

// Exists reports whether a file or a directory exists. It is also false after an error.
func (s *Storage) Exists(ctx context.Context, name string) bool {
	name = clean(name)
	return name == "" || s.locks.heldBack(name) != nil || s.read(ctx, name, true, func(ctx context.Context, age kv.ReadOption) error {
		if _, err := s.store.Get(ctx, files+name, age); !errors.Is(err, kv.ErrNotFound) {
			return err
		}
		for _, err := range s.store.Scan(ctx, kv.Prefix(below(name)), age, kv.KeysOnly(), kv.Limit(1)) {
			return err
		}
		return kv.ErrNotFound
	}) == nil
}

// Stat describes a file or a directory. A directory has the time of its newest file, by the clock of the server that wrote it.
func (s *Storage) Stat(ctx context.Context, name string) (info certmagic.KeyInfo, err error) {
	key := name
	name = clean(name)
	err = s.read(ctx, name, true, func(ctx context.Context, age kv.ReadOption) error {
		info = certmagic.KeyInfo{Key: key}
		item, err := s.store.Get(ctx, files+name, age)
		if err == nil {
			modified, content, err := decode(item)
			info.Modified, info.Size, info.IsTerminal = modified, int64(len(content)), true
			return err
		} else if !errors.Is(err, kv.ErrNotFound) {
			return err
		}
		found := name == ""
		for item, err := range s.store.Scan(ctx, kv.Prefix(below(name)), age) {
			if err != nil {
				return err
			}
			if modified, _, _ := decode(item); modified.After(info.Modified) {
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

// List returns the files and directories in a directory, in order. A directory exists only while it contains a file.
func (s *Storage) List(ctx context.Context, name string, recursive bool) (names []string, err error) {
	name = clean(name)
	if name == "" { // "caddy storage export" has no timeout, and could not say what it waits for
		if err := s.quorum.attempt(ctx, probePatience, s.quorum.probe); err != nil {
			return nil, failed("list", name, err)
		}
	}
	delimiter := "/"
	if recursive {
		delimiter = ""
	}
	err = s.read(ctx, name, false, func(ctx context.Context, age kv.ReadOption) error {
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
