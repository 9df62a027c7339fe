package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/store/disk"
)

// subdirectory is where the store is if --data-dir contained other files at the first start.
const subdirectory = "replkv"

// chooseDir replaces o.dir with the store's directory. etcd keeps its data in a subdirectory of
// --data-dir, so deployments put files of their own beside it. The store needs a directory to
// itself. fills is true for the commands that put data into it.
func (o *options) chooseDir(fills bool, log *slog.Logger) error {
	dir := o.dir
	member, foreign, err := classify(dir)
	sub := filepath.Join(dir, subdirectory)
	occupied := !member && (foreign || o.hasSocketInDir())
	storedBelow := !hasIdentity(dir) && hasIdentity(sub)
	if err == nil && (occupied || storedBelow) {
		o.dir = sub
		member, _, err = classify(sub)
	}
	switch etcds := hasDataOfEtcd(dir); {
	case err != nil:
		return fmt.Errorf("--data-dir: %w", err)
	case etcds && member:
		log.Warn("the data directory also contains data of etcd, which is not used", "dir", filepath.Join(dir, "member"))
	case etcds && !fills:
		return fmt.Errorf("--data-dir %s contains the data of etcd, which replkv-etcd must import first. Stop all members of etcd, and import on only one "+
			"of them; the others then join with empty directories, each after etcdctl member add. This leaves etcd's files as they are: replkv-etcd import%s -- %s",
			quote.Line(dir), o.initialMemberFlags(dir), quote.ShellWord(dir))
	}
	return nil
}

// initialMemberFlags returns the flags that decide who this member is, for a suggested command. It
// begins with a space.
func (o *options) initialMemberFlags(dir string) string {
	out := quote.Flag("data-dir", dir) + quote.Flag("name", o.name) + quote.Flag("initial-cluster-token", o.token)
	if o.advertisePeer.given {
		out += quote.Flag("initial-advertise-peer-urls", strings.Join(o.advertisePeer.Texts(), ","))
	}
	return out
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
