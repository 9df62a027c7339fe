package timeline

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// keyProof proves that a member with RestoreEmpty can read what a restore needs. It reads the beginning of one object for
// each key.
type keyProof struct {
	bucket  *bucket
	changed chan struct{}

	mu      sync.Mutex // protects the fields below
	proven  map[catalog.KeyID]bool
	samples map[catalog.KeyID]*catalog.Object // for the keys that are needed and not proven
}

// need records objects that a restore needs. all is true if it needs no others.
func (k *keyProof) need(objects []*catalog.Object, all bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := len(k.samples)
	if all || k.samples == nil {
		k.samples = map[catalog.KeyID]*catalog.Object{}
	}
	for _, o := range objects {
		if !k.proven[o.Key] {
			k.samples[o.Key] = o
		}
	}
	if len(k.samples) != before {
		wait.Wake(k.changed)
	}
}

// pending reports whether a restore needs a key other than own that has not been proven.
func (k *keyProof) pending(own catalog.KeyID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for key := range k.samples {
		if key != own && key != catalog.NoKey {
			return true
		}
	}
	return false
}

// run reports the outcome of each attempt until ctx is done.
func (k *keyProof) run(ctx context.Context, report func(error)) {
	for proven := false; ctx.Err() == nil; wait.Pause(ctx, k.changed, checkInterval) {
		var err error
		if !proven {
			err = decryptsOwn(k.bucket)
		}
		if proven = err == nil; proven {
			err = k.try(ctx)
		}
		report(err)
	}
}

func (k *keyProof) try(ctx context.Context) (failed error) {
	k.mu.Lock()
	samples := slices.Collect(maps.Values(k.samples))
	k.mu.Unlock()
	for _, o := range samples {
		err := k.bucket.read(k.bucket.open(ctx, o), func(r io.Reader) error {
			_, err := io.ReadFull(r, make([]byte, 1))
			return err
		})
		if failed = errors.Join(failed, err); err == nil {
			k.prove(o.Key)
		}
	}
	return failed
}

func (k *keyProof) prove(key catalog.KeyID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.proven == nil {
		k.proven = map[catalog.KeyID]bool{}
	}
	k.proven[key] = true
	delete(k.samples, key)
}

// decryptsOwn returns an error unless the bucket's cipher can decrypt what it encrypts.
func decryptsOwn(b *bucket) error {
	if b.cipher == nil {
		return nil
	}
	var sealed bytes.Buffer
	if err := b.encrypt(&sealed, func(w io.Writer) error { _, err := w.Write(catalog.Mark); return err }); err != nil {
		return err
	}
	r, err := b.cipher.Decrypt(&sealed)
	if err == nil {
		_, err = io.ReadAll(r)
	}
	if err != nil {
		return fmt.Errorf("what it uploads %w: %w", errNoKey, err)
	}
	return nil
}

// keyAlarm returns an alarm if the proof has failed for lack of a key.
func keyAlarm(proof error) catalog.Alarm {
	if !errors.Is(proof, errNoKey) {
		return catalog.Alarm{}
	}
	return catalog.Alarm{Err: fmt.Errorf("this member could not restore itself: %w", proof), Advice: "give it a secret key for the public ones, with --identity or in Archive.Cipher"}
}
