package replkvcertmagic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

// Caddy makes the root and the intermediate of its own authority without a lock: if NAME.crt is
// missing, it stores that file and then NAME.key. Servers that have waited for their first quorum
// would all do so in the same moment. So the server that gets the miss holds a lock until it has
// stored the key. Both files are written in one transaction, because no server can start with half
// of a pair.

// makingTime is how long the others wait for a server that has got the miss.
const makingTime = 10 * time.Second

// authorities follows the pairs of files that this process makes.
type authorities struct {
	timers sync.Map // by the name of a lock that is held after a miss
	loaded sync.Map // by the name of a certificate: whether it was missing
	certs  sync.Map // by name: the value of a certificate that waits for its key
}

// authorityLock returns the lock for a file of an authority, or "" for any other.
func authorityLock(name string) string {
	if ok, _ := path.Match("pki/authorities/*/*", name); ok && (path.Ext(name) == ".crt" || path.Ext(name) == ".key") {
		return sibling(name, "")
	}
	return ""
}

// loadMissing is Load after a miss of such a file.
func (s *Storage) loadMissing(ctx context.Context, name, lock string) ([]byte, error) {
	if _, own := s.making.timers.Load(lock); own {
		return s.load(ctx, name)
	}
	if err := s.Lock(ctx, lock); err != nil {
		return nil, failed("load", name, err)
	}
	content, err := s.load(ctx, name)
	if errors.Is(err, fs.ErrNotExist) && path.Ext(name) == ".crt" {
		s.making.timers.Store(lock, time.AfterFunc(makingTime, func() { s.made(lock) }))
	} else {
		s.Unlock(ctx, lock) // if this fails, the lock expires
	}
	return content, err
}

// made releases the lock of a pair, if this process holds it.
func (s *Storage) made(lock string) {
	if timer, own := s.making.timers.LoadAndDelete(lock); own {
		timer.(*time.Timer).Stop()
		ctx, cancel := context.WithTimeout(context.Background(), lastTry)
		defer cancel()
		s.Unlock(ctx, lock)
	}
}

// pairing returns the certificate that a call of Store completes, and whether the call belongs to a
// pair at all. Caddy loads a certificate before it makes one. An import does not, and its files are
// written as they come.
func (a *authorities) pairing(name string, value []byte) (cert []byte, paired bool) {
	if path.Ext(name) == ".crt" {
		if _, paired = a.loaded.Load(name); paired {
			a.certs.Store(name, value)
		}
		return nil, paired
	}
	held, paired := a.certs.LoadAndDelete(sibling(name, ".crt"))
	cert, _ = held.([]byte)
	if !paired { // the key comes first, so this is not Caddy
		a.loaded.Delete(sibling(name, ".crt"))
	}
	return cert, paired
}

// savePair writes a key together with its certificate.
func (s *Storage) savePair(ctx context.Context, name string, key, cert []byte) error {
	certName := sibling(name, ".crt")
	defer s.made(authorityLock(name))
	var t kv.Txn
	if missed, _ := s.making.loaded.Swap(certName, false); missed == true {
		t.If, t.Else = []kv.Compare{kv.Absent(files + certName)}, []kv.Op{kv.GetOp(kv.Key(files + certName))}
	}
	do := func(ctx context.Context) error {
		res, err := s.commit(ctx, t, draft{name: key, certName: cert})
		if err != nil || res.Succeeded || bytes.Equal(res.Results[0].Items[0].Value, cert) { // the last after an attempt of unknown outcome
			return err
		}
		return fmt.Errorf("%w, and another server has made this certificate; start again to use it", ErrLockLost)
	}
	if t.If == nil { // Caddy renews an intermediate while it starts, and goes on after an error
		return s.quorum.attempt(ctx, probeTimeout, do)
	}
	return s.quorum.await(ctx, do)
}
