package archiver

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
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// decryptionCheck verifies that a member with RestoreEmpty could decrypt the objects that an
// automatic restore needs. For each encryption key, it decrypts the beginning of one object.
type decryptionCheck struct {
	bucket  *bucket
	changed chan struct{}

	mu       sync.Mutex // protects the fields below
	verified map[catalog.EncryptionKeyID]bool
	samples  map[catalog.EncryptionKeyID]*catalog.Object // one object for each key that is needed and not yet verified
}

// require records objects that a restore needs. If all is true, they replace the objects of earlier
// calls.
func (k *decryptionCheck) require(objects []*catalog.Object, all bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := len(k.samples)
	if all || k.samples == nil {
		k.samples = map[catalog.EncryptionKeyID]*catalog.Object{}
	}
	for _, o := range objects {
		if !k.verified[o.Key] {
			k.samples[o.Key] = o
		}
	}
	if len(k.samples) != before {
		wait.Wake(k.changed)
	}
}

// hasUnverifiedKey reports whether a restore needs an encryption key, other than own, with which no
// decryption has succeeded yet.
func (k *decryptionCheck) hasUnverifiedKey(own catalog.EncryptionKeyID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for key := range k.samples {
		if key != own && key != catalog.Unencrypted {
			return true
		}
	}
	return false
}

// run repeats the check until ctx is done, and passes each outcome to report.
func (k *decryptionCheck) run(ctx context.Context, report func(error)) {
	for proven := false; ctx.Err() == nil; wait.Pause(ctx, k.changed, checkInterval) {
		var err error
		if !proven {
			err = checkCipherRoundTrip(k.bucket)
		}
		if proven = err == nil; proven {
			err = k.decryptSamples(ctx)
		}
		report(err)
	}
}

func (k *decryptionCheck) decryptSamples(ctx context.Context) (failed error) {
	k.mu.Lock()
	samples := slices.Collect(maps.Values(k.samples))
	k.mu.Unlock()
	for _, o := range samples {
		err := k.bucket.read(k.bucket.open(ctx, o), func(r io.Reader) error {
			_, err := io.ReadFull(r, make([]byte, 1))
			return err
		})
		failed = errors.Join(failed, err)
		if err == nil {
			k.markVerified(o.Key)
		}
	}
	return failed
}

func (k *decryptionCheck) markVerified(key catalog.EncryptionKeyID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.verified == nil {
		k.verified = map[catalog.EncryptionKeyID]bool{}
	}
	k.verified[key] = true
	delete(k.samples, key)
}

// checkCipherRoundTrip returns an error unless the bucket's cipher can decrypt what it encrypts.
func checkCipherRoundTrip(b *bucket) error {
	if b.cipher == nil {
		return nil
	}
	var sealed bytes.Buffer
	if err := b.encrypt(&sealed, func(w io.Writer) error { _, err := w.Write(catalog.MarkerContent); return err }); err != nil {
		return err
	}
	r, err := b.cipher.Decrypt(&sealed)
	if err == nil {
		_, err = io.ReadAll(r)
	}
	if err != nil {
		return fmt.Errorf("what it uploads %w: %w", errNoDecryptionKey, err)
	}
	return nil
}

// keyAlarm returns an alarm if the decryption check has failed for lack of a secret key.
func keyAlarm(checkErr error) catalog.Alarm {
	if !errors.Is(checkErr, errNoDecryptionKey) {
		return catalog.Alarm{}
	}
	return catalog.Alarm{Err: fmt.Errorf("this member could not restore itself: %w", checkErr), Advice: "give it a secret key for the public ones, with --identity or in Archive.Cipher"}
}
