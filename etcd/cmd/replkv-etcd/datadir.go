package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store/disk"
)

// subdirectory is where the store is if --data-dir contained other files at the first start.
const subdirectory = "replkv"

// storeDir returns the store's directory for --data-dir. etcd keeps its data in a subdirectory, so
// deployments put files of their own beside it. The store needs a directory to itself. shared is true if this
// process will create other files in dir.
func storeDir(dir string, shared bool, log *slog.Logger) (string, error) {
	member, foreign, err := classify(dir)
	if err != nil {
		return "", fmt.Errorf("--data-dir: %w", err)
	}
	chosen := dir
	if sub := filepath.Join(dir, subdirectory); !member && (foreign || shared) || !hasIdentity(dir) && hasIdentity(sub) {
		chosen = sub
		if member, _, err = classify(chosen); err != nil {
			return "", fmt.Errorf("--data-dir: %w", err)
		}
	}
	switch etcds := hasDataOfEtcd(dir); {
	case etcds && member:
		log.Warn("the data directory also contains data of etcd, which is not used", "dir", filepath.Join(dir, "member"))
	case etcds:
		return "", fmt.Errorf("--data-dir %s contains the data of etcd, which replkv-etcd cannot open. While etcd runs, save it with "+
			"\"etcdctl snapshot save snapshot.db\". Then move the directory aside, and run \"replkv-etcd import --data-dir %[1]s snapshot.db\" with this member's other flags", dir)
	}
	return chosen, nil
}

// hasIdentity also returns true if the identity is damaged.
func hasIdentity(dir string) bool {
	_, err := datadir.ReadOwner(disk.Default, dir)
	return !errors.Is(err, fs.ErrNotExist)
}

// hasSocketInDir reports whether the member will listen on a Unix socket in --data-dir.
func (o *options) hasSocketInDir() bool {
	dir, err := os.Stat(o.dir)
	all := slices.Concat(o.listenClient.List, o.listenHTTP.List, o.listenMetrics.List, o.listenPeer.List)
	return err == nil && slices.ContainsFunc(all, func(u endpoint.URL) bool {
		parent, err := os.Stat(filepath.Dir(u.Target))
		return u.Unix && err == nil && os.SameFile(dir, parent)
	})
}

// classify reports whether a directory has files of a member, and whether it has others.
func classify(dir string) (member, foreign bool, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, false, nil
	}
	for _, e := range entries {
		member = member || datadir.IsMemberFile(e.Name())
		foreign = foreign || !datadir.IsHarmless(e.Name())
	}
	return member, foreign, err
}

// hasDataOfEtcd also returns true if it may not look, because etcd may have run as another user.
func hasDataOfEtcd(dir string) bool {
	for _, name := range []string{"snap", "wal"} {
		if entries, err := os.ReadDir(filepath.Join(dir, "member", name)); len(entries) > 0 || errors.Is(err, fs.ErrPermission) {
			return true
		}
	}
	return false
}
