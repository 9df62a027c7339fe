package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
)

// A command that stays within its credential must not look like an intruder in the log.
func TestAllowedCommandsLogNoRefusal(t *testing.T) {
	t.Parallel()
	text, file := secret.Generate(), filepath.Join(t.TempDir(), "credential")
	a, _ := secret.Parse(text)
	credential, _ := a.Issue(secret.Rights{Name: "billing", Write: []string{"billing/"}, Expires: time.Now().Add(time.Hour)})
	if err := os.WriteFile(file, []byte(credential), 0o600); err != nil {
		t.Fatal(err)
	}
	var log process.Log
	l, addr := listenLocally(t)
	db := openStore(t, replkv.Config{Peers: "a=" + addr, Secret: text, Listener: l, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if _, err := db.Set(t.Context(), "billing/brief", nil, replkv.TTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	records := filepath.Join(t.TempDir(), "records")
	writeFile(t, records, `{"key":"billing/i","value":""}`)
	for _, line := range []string{"set billing/k v", "get billing/k", "export billing/", "add billing/n/1 1", "del billing/k", "import " + records,
		"del --prefix billing/n/", "del --prefix billing/"} {
		before := len(log.String())
		call(t, 0, "", append(strings.Fields(line), "-e", addr, "--secret-file", file)...)
		time.Sleep(50 * time.Millisecond)
		if got := log.String()[before:]; strings.Contains(got, "audit=refused") {
			t.Errorf("%s has succeeded, but logs:\n%s", line, got)
		}
	}
}
