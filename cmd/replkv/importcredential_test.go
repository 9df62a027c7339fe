package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
)

// An import that has stopped is run again. Keys with the same lease must still share one.
func TestImportWithCredentialResumes(t *testing.T) {
	text := secret.Generate()
	a, _ := secret.Parse(text)
	credential, _ := a.Issue(secret.Rights{Name: "billing", Write: []string{"billing/"}, Expires: time.Now().Add(time.Hour)})
	for name, caller := range map[string]string{"control: secret": text, "credential": credential} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := func(content string) string {
				path := filepath.Join(t.TempDir(), "file")
				if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
				return path
			}
			l, addr := listenLocally(t)
			db := openStore(t, replkv.Config{Peers: "a=" + addr, Secret: text, Listener: l})
			const first, second = `{"key":"billing/a","value":"","ttl":600,"lease":1048576}` + "\n", `{"key":"billing/b","value":"","ttl":600,"lease":1048576}` + "\n"
			for _, lines := range []string{first, first + second} {
				call(t, 0, "", "import", file(lines), "--if-absent", "-e", addr, "--secret-file", file(caller))
			}
			items, err := db.GetMany(t.Context(), "billing/a", "billing/b")
			if a, b := items["billing/a"].Lease, items["billing/b"].Lease; err != nil || a == 0 || a != b {
				t.Errorf("the keys have the leases %d and %d (%v)", a, b, err)
			}
		})
	}
}
