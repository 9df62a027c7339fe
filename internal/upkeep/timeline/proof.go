package timeline

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/replkv/replkv/internal/base/wait"
)

// prove checks once that a member with RestoreEmpty can read its archive. It keeps trying until it can.
func (u *Uploader) prove(ctx context.Context) {
	for ctx.Err() == nil {
		proven, err := false, decryptsOwn(u.bucket)
		if timeline := u.Status().Timeline; err == nil && timeline != "" {
			proven, err = u.readsNewest(ctx, timeline)
		}
		if u.report(ctx, proofTask, err) && proven {
			return
		}
		wait.Pause(ctx, nil, checkInterval)
	}
}

// decryptsOwn returns an error unless the bucket's cipher can decrypt what it encrypts.
func decryptsOwn(b *bucket) error {
	if b.cipher == nil {
		return nil
	}
	var sealed bytes.Buffer
	if err := b.encrypt(&sealed, func(w io.Writer) error { _, err := w.Write(mark); return err }); err != nil {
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

// readsNewest reads the beginnings of the newest base and the newest chunk. It returns false if there is no base yet.
func (u *Uploader) readsNewest(ctx context.Context, timeline string) (bool, error) {
	tip, err := u.knownClaims().readTip(ctx, u.bucket, timeline, 0)
	if err != nil || len(tip.usableBases()) == 0 {
		return false, err
	}
	for _, o := range []*object{last(tip.usableBases()), tip.furthest()} {
		err := u.bucket.read(u.bucket.open(ctx, o), func(r io.Reader) error {
			_, err := io.ReadFull(r, make([]byte, 1))
			return err
		})
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

// keyAlarm returns an alarm if the proof has failed for lack of a key.
func keyAlarm(proof error) Alarm {
	if !errors.Is(proof, errNoKey) {
		return Alarm{}
	}
	return Alarm{fmt.Errorf("this member could not restore itself: %w", proof), "give it a secret key for the public ones, with --identity or in Archive.Cipher"}
}
