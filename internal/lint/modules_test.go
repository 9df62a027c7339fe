package lint

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestLibrariesUseTheBridge checks that the libraries in the other modules import no other internal
// package of this one. A program may combine them with a later release of this module. Commands are
// built with the release that they require.
func TestLibrariesUseTheBridge(t *testing.T) {
	bridged := 0
	for _, dir := range []string{"etcd", "otel", "offsite", "contrib"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
			if err != nil || file.Name.Name == "main" {
				return err
			}
			for _, spec := range file.Imports {
				if name, _ := strconv.Unquote(spec.Path.Value); name == module+"/internal/bridge" && dir != "contrib" {
					bridged++
				} else if strings.HasPrefix(name, module+"/internal/") {
					t.Errorf("%s imports %s: add what it needs to internal/bridge, or for contrib to the public API", path, name)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if bridged == 0 {
		t.Error("no file imports the bridge, so this test has found nothing to check")
	}
}
