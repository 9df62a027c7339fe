package roster

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/rpc/peerlist"
)

const (
	// maxPartBytes limits each part of an entry in JSON. With maxFormer, it keeps a table below
	// gRPC's limit of 4 MiB for a message.
	maxPartBytes = 8 << 10
	// maxVersion is far above any number of changes, and keeps table.next from overflowing.
	maxVersion = 1 << 62
)

// check returns an error if a table from a file or from another member has an entry that no member
// writes. Such an entry would spread to all members, and a later change might not replace it.
func (t table) check() error {
	for id, e := range t {
		if err := errors.Join(peerlist.CheckID(id), e.check()); err != nil {
			return fmt.Errorf("the entry of member %.63q: %.300s", id, err)
		}
	}
	return nil
}

func (e entry) check() error {
	if e.version() > maxVersion {
		return fmt.Errorf("the version %d is too high", e.version())
	}
	if e.Peer.Version > 0 && len(e.Peer.URLs) == 0 {
		return errors.New("there is no peer URL")
	}
	_, err := endpoint.ParseList(e.Peer.URLs)
	return errors.Join(err, CheckSize(e.Peer.URLs...), CheckSize(append([]string{e.About.Name}, e.About.ClientURLs...)...))
}

// CheckSize returns an error if a member's peer URLs, or its name and client URLs, are too long for
// the roster.
func CheckSize(texts ...string) error {
	if b, _ := json.Marshal(texts); len(b) > maxPartBytes {
		return fmt.Errorf("%d bytes are more than the limit of %d", len(b), maxPartBytes)
	}
	return nil
}
