package main

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// A member's default directory is named after its ID, and lies in defaultParent.
const defaultParent, defaultID = "replkv-data", "1"

// findOwnData is for a member without --id. Its ID follows from the host name or from other flags,
// and those can change while its data stays.
func (m *member) findOwnData() error {
	dir := cmp.Or(m.dir, filepath.Join(defaultParent, cmp.Or(m.id, defaultID)))
	if owner := datadir.OwnerID(disk.Default, dir); owner != "" || m.dir != "" {
		// A cluster's member must not start with the default address, because it would announce
		// that to the others.
		if m.id == "" && owner != "" && owner != defaultID && datadir.CheckSingle(dir) == nil {
			m.id, m.dir = owner, dir
		}
		return nil
	}
	if !isEmptyDir(dir) {
		return nil // Open reports what is wrong with it
	}
	dirs, fitting, err := m.unusedDirs()
	switch {
	case err != nil || len(dirs) == 0:
		return err
	case len(dirs) > 1 || fitting == "":
		return badUsage("%s has no store, but this member's data may be in %s: name its directory with --dir, or begin an empty one with%s",
			dir, strings.Join(dirs, " or "), flagWords("dir", dir))
	}
	m.id, m.dir = fitting, dirs[0]
	m.log.Info("using the data that this member has stored under another ID", "id", m.id, "dir", m.dir)
	return nil
}

// isEmptyDir reports whether dir is missing, or certainly has no data.
func isEmptyDir(dir string) bool {
	files, err := os.ReadDir(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !slices.ContainsFunc(files, func(f os.DirEntry) bool { return !datadir.IsHarmless(f.Name()) })
}

// hasMemberFiles reports whether a member has used dir, even if its identity is lost.
func hasMemberFiles(dir string) bool {
	files, _ := os.ReadDir(dir)
	return slices.ContainsFunc(files, func(f os.DirEntry) bool { return datadir.IsMemberFile(f.Name()) })
}

// unusedDirs returns the default directories that are neither locked nor those of other listed
// members. fitting is the ID in one that these flags could have created, or "".
func (m *member) unusedDirs() (dirs []string, fitting string, err error) {
	entries, err := os.ReadDir(defaultParent)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, "", err
	}
	listed, _ := peerlist.Parse(strings.Join(m.peers, ",")) // readPeers has checked it
	for _, e := range entries {
		dir := filepath.Join(defaultParent, e.Name())
		owner, err := datadir.ReadOwner(disk.Default, dir)
		if input.IsStray(e.Name()) || (errors.Is(err, fs.ErrNotExist) && !hasMemberFiles(dir)) || errors.Is(err, syscall.ENOTDIR) ||
			slices.ContainsFunc(listed, func(x kv.Member) bool { return x.ID != m.id && x.ID == cmp.Or(owner.ID, e.Name()) }) {
			continue
		}
		if err = datadir.CheckSingle(dir); errors.Is(err, kv.ErrDirLocked) {
			continue
		}
		dirs = append(dirs, dir)
		sameKind := (len(m.join) > 0 && errors.Is(err, datadir.ErrNotSingle)) || (len(m.join) == 0 && len(m.peers) == 0 && err == nil)
		if sameKind && owner.ID == e.Name() && owner.TokenHash == secret.TokenHash(m.token) {
			fitting = owner.ID
		}
	}
	return dirs, fitting, nil
}
