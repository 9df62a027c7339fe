package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/offsite"
	"github.com/replkv/replkv/store"
)

// ageKeys contains the flags for encryption.
type ageKeys struct {
	recipients []string
	identity   string
}

func (k *ageKeys) encrypts(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&k.recipients, "encrypt-to", nil, "encrypt with age for these public `keys` (age1...), or for those in these files")
}

func (k *ageKeys) decrypts(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.identity, "identity", "", "`file` with a secret key of age, for reading what is encrypted")
}

const secretKeyPrefix = "AGE-SECRET-KEY-"

// cipher returns nil if no key is given.
func (k *ageKeys) cipher() (archive.Cipher, error) {
	if len(k.recipients) == 0 && k.identity == "" {
		return nil, nil
	}
	var all offsite.Age
	for _, word := range k.recipients {
		keys, err := readKeys("--encrypt-to", word)
		if err != nil {
			return nil, err
		}
		if len(keys.Identities) > 0 {
			return nil, badUsage("--encrypt-to: %s contains a secret key; give its public key, which age-keygen -y prints", line(word))
		}
		all.Recipients = append(all.Recipients, keys.Recipients...)
	}
	if k.identity != "" {
		keys, err := readKeys("--identity", k.identity)
		if err != nil {
			return nil, err
		}
		if all.Identities = keys.Identities; len(keys.Identities) == 0 {
			return nil, badUsage("--identity needs a file with a secret key (%s...), not a public one", secretKeyPrefix)
		}
	}
	return all, nil
}

// readKeys reads a public key, or a file of keys.
func readKeys(flag, word string) (offsite.Age, error) {
	word = input.Bare(word)
	if strings.Contains(strings.ToUpper(word), secretKeyPrefix) {
		return offsite.Age{}, badUsage("%s: a secret key belongs in a file, because other users can see a command line", flag)
	}
	text, err := input.ReadFile(word)
	if err != nil && !strings.HasPrefix(word, "age1") {
		return offsite.Age{}, badUsage("%s: %v", flag, err)
	} else if err != nil {
		text = word
	}
	keys, err := offsite.ParseAge(text)
	if err != nil {
		return keys, fmt.Errorf("%s %s: %w", flag, line(word), err)
	}
	return keys, nil
}

// ageMagic begins every file that age has encrypted.
const ageMagic = "age-encryption.org/"

// decrypt returns the plain text of the file name, which r reads.
func (k *ageKeys) decrypt(name string, r io.Reader) (io.Reader, error) {
	if k.identity == "" {
		return nil, badUsage("%s is encrypted: give --identity", line(name))
	}
	cipher, err := k.cipher()
	if err != nil {
		return nil, err
	}
	if r, err = cipher.Decrypt(r); err != nil {
		return nil, fmt.Errorf("%s cannot be decrypted: %w", line(name), err)
	}
	return r, nil
}

// sealedBackup is an encrypted backup. It cannot be read back without the secret key, so its checksums are
// verified on the way in, and the stored bytes are compared with those that were written.
type sealedBackup struct {
	cipher archive.Cipher
	info   replkv.BackupInfo
	sum    hash.Hash
}

// write encrypts what backup writes to w.
func (s *sealedBackup) write(w io.Writer, backup func(io.Writer) error) error {
	s.sum = sha256.New()
	plain, err := s.cipher.Encrypt(io.MultiWriter(s.sum, w))
	if err != nil {
		return err
	}
	r, pipe := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		pipe.CloseWithError(backup(pipe))
	}()
	stream, err := store.ReadStream(io.TeeReader(r, plain))
	r.CloseWithError(err)
	if <-done; err != nil {
		return err
	}
	members, err := datadir.DecodeConfiguration(stream.Config)
	s.info = replkv.BackupInfo{Cluster: stream.Cluster, Revision: stream.State.Revision, Members: datadir.Members(members), Bytes: stream.Bytes}
	return errors.Join(err, plain.Close())
}

func (s *sealedBackup) verify(r io.Reader) (replkv.BackupInfo, error) {
	stored := sha256.New()
	if _, err := io.Copy(stored, r); err != nil {
		return s.info, err
	}
	if !bytes.Equal(stored.Sum(nil), s.sum.Sum(nil)) {
		return s.info, errors.New("the file differs from what was written")
	}
	return s.info, nil
}
