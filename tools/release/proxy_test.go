package main

import (
	"bytes"
	"path"
	"path/filepath"
	"testing"

	"golang.org/x/mod/module"
	"golang.org/x/mod/sumdb/dirhash"
	"golang.org/x/mod/zip"

	"github.com/replkv/replkv/tools/internal/repo"
)

// The released programs record the hashes of their modules, which must be those that Go computes
// from the repository.
func TestZipsMatchThoseFromTheRepository(t *testing.T) {
	root := t.TempDir()
	write(t, filepath.Join(root, "LICENSE"), "the licence of the repository\n")
	write(t, filepath.Join(root, "otel", "LICENSE"), "the licence of one module\n")
	commitModules(t, root, "v0.2.0")
	proxy := t.TempDir()
	if _, err := serve(root, "v0.2.0", proxy); err != nil {
		t.Fatal(err)
	}
	for _, dir := range repo.Modules {
		m := module.Version{Path: path.Join(repo.Library, dir), Version: "v0.2.0"}
		if dir == "." {
			dir = ""
		}
		var archive bytes.Buffer
		if err := zip.CreateFromVCS(&archive, m, root, "HEAD", dir); err != nil {
			t.Fatal(err)
		}
		reference := filepath.Join(t.TempDir(), "reference.zip")
		write(t, reference, archive.String())
		got := hashOfZip(t, filepath.Join(proxy, m.Path, "@v", m.Version+".zip"))
		if want := hashOfZip(t, reference); got != want {
			t.Errorf("hash of %s = %s, want %s", m, got, want)
		}
	}
}

func hashOfZip(t *testing.T, name string) string {
	t.Helper()
	hash, err := dirhash.HashZip(name, dirhash.DefaultHash)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}
