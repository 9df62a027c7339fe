package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"hash"
	"io"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store"
)

// sealedBackup is an encrypted backup. It cannot be read back without the secret key, so its
// checksums are verified on the way in, and the stored bytes are compared with those that were
// written.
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
	<-done
	if err != nil {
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
