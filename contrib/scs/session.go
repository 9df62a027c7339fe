package replkvscs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
)

// A session's key is its token. Its value is the deadline in RFC 3339, a line feed, and the data.
// The key's TTL only frees the space, because it does not count the time that the store is down.
// Delete replaces the value by loggedOut, which is never encrypted.
//
// An encrypted session has the key hashed(token) instead. Its value also begins with the token,
// quoted as in Go, and a line feed. While encryption is being turned on or off, a session can be
// under either key. Each write moves it to the writer's key.
const loggedOut = "logged out"

type session struct {
	token     string
	deadline  time.Time // zero for a logout, and for a value that is no session
	data      []byte
	loggedOut bool
}

const hashPrefix = "sha256:"

// hashed needs neither a salt nor a key, because tokens are random.
func hashed(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hashPrefix + hex.EncodeToString(sum[:])
}

func (s *Store) encrypts() bool { return s.Cipher != nil && encrypt.IsEncrypted(s.Cipher.Encrypt(nil)) }

// places returns the key under which this Store writes a session, and the one under which another
// Store may have written it.
func (s *Store) places(token string) (key, other string) {
	if s.encrypts() {
		return hashed(token), token
	}
	return token, hashed(token)
}

func (s *Store) encode(x session) []byte {
	value := append([]byte(x.deadline.UTC().Format(time.RFC3339Nano)+"\n"), x.data...)
	if s.encrypts() {
		return s.Cipher.Encrypt(append([]byte(strconv.Quote(x.token)+"\n"), value...))
	}
	return value
}

func (s *Store) decode(item kv.Item) (x session, err error) {
	x, value := session{token: item.Key, loggedOut: string(item.Value) == loggedOut}, item.Value
	switch {
	case x.loggedOut:
		return x, nil
	case s.Cipher != nil:
		value, err = s.Cipher.Decrypt(value)
	case encrypt.IsEncrypted(value):
		err = fmt.Errorf("%w: the session is encrypted, but the Store has no Cipher", encrypt.ErrWrongKey)
	}
	if err != nil {
		return session{}, err
	}
	if encrypt.IsEncrypted(item.Value) {
		var quoted []byte
		quoted, value, _ = bytes.Cut(value, []byte("\n"))
		x.token, _ = strconv.Unquote(string(quoted))
	}
	head, data, _ := bytes.Cut(value, []byte("\n"))
	if x.deadline.UnmarshalText(head) != nil {
		return session{}, nil
	}
	x.data = data
	return x, nil
}

// current returns the revision that a read must wait for to be up to date, even if a wrapper of the
// store adds Local or MaxStaleness. It returns 0 if the store allows no Txn, as a read-only wrapper
// might. The caller then has to trust the store's reads.
func (s *Store) current(ctx context.Context) (kv.Revision, error) {
	res, err := s.keys.Txn(ctx, kv.Txn{})
	var trouble interface{ Passing() bool } // of a rate limiter, or of a client's token source
	if errors.As(err, &trouble) && trouble.Passing() {
		return 0, err
	}
	if errors.Is(err, kv.ErrNoLeader) || errors.Is(err, kv.ErrOverloaded) || errors.Is(err, context.DeadlineExceeded) {
		return 0, err
	}
	return res.Revision, nil
}

// find returns the zero session if the token has none.
func (s *Store) find(ctx context.Context, token string, opts ...kv.ReadOption) (session, error) {
	key, other := s.places(token)
	var forGet []kv.GetOption
	for _, o := range opts {
		forGet = append(forGet, o)
	}
	item, err := s.keys.Get(ctx, key, forGet...)
	if errors.Is(err, kv.ErrNotFound) {
		err = s.keys.View(ctx, func(tx *kv.ReadTx) (err error) { // at one revision, because the session may move
			if item, err = tx.Get(key); errors.Is(err, kv.ErrNotFound) {
				item, err = tx.Get(other)
			}
			return err
		}, opts...)
	}
	if errors.Is(err, kv.ErrNotFound) {
		return session{}, nil
	} else if err != nil {
		return session{}, err
	}
	x, err := s.decode(item)
	if x.token != token && !x.loggedOut { // a hash from a backup is no token
		return session{}, err
	}
	return x, err
}

// put returns the steps that store a token's value.
func (s *Store) put(token string, value []byte, ttl time.Duration) []kv.Op {
	key, other := s.places(token)
	set := kv.SetOp(key, value)
	set.TTL = ttl
	if s.Cipher == nil {
		return []kv.Op{set}
	}
	return []kv.Op{set, kv.DeleteOp(kv.Key(other))}
}
