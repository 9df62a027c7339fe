package main

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
)

// call runs a command in this process. It checks the exit code and a part of the output.
func call(t *testing.T, code int, want string, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	if got := run(t.Context(), args, strings.NewReader(""), &out, &out); got != code || !strings.Contains(out.String(), want) {
		t.Errorf("replkv %q: exit code %d, want %d and %q:\n%s", args, got, code, want, &out)
	}
	return out.String()
}

func listenLocally(t *testing.T) (net.Listener, string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() }) // also keeps the garbage collector from closing it
	return l, l.Addr().String()
}

func openStore(t *testing.T, cfg replkv.Config) *replkv.DB {
	t.Helper()
	cfg.Dir = t.TempDir()
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

func TestSecretOperatesAnEmbeddedStore(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "secret")
	call(t, 0, "", "secret", file)
	call(t, exitFailed, "exists", "secret", file)
	text, err := os.ReadFile(file)
	if info, _ := os.Stat(file); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Fatalf("file of the secret = %+v, %v; want a readable file with mode 0600", info, err)
	}
	l, addr := listenLocally(t)
	db := openStore(t, replkv.Config{Peers: "a=" + addr, Secret: string(text), Listener: l})
	if err := db.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	call(t, 0, "", "set", "k", "v", "-e", "https://"+addr, "--secret-file", file)
	call(t, 0, addr, "status", "-e", addr, "--secret-file", file)
	call(t, exitUsage, "cannot be combined", "status", "--insecure", "--secret-file", file)
	call(t, exitUsage, "cannot be combined", "serve", "--ca", file, "--secret-file", file)
	call(t, exitUsage, "asks for TLS", "status", "-e", "https://"+addr)

}

func TestMistakesPrintNoSecret(t *testing.T) {
	t.Parallel()
	for _, mistaken := range []string{secret.Generate(), "q83vEjRWeJ/rze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=", strings.Repeat("0123456789", 30)} {
		for want, args := range map[string][]string{
			"name of a file":  {"status", "--secret-file", mistaken},
			"unknown command": {"serve", mistaken},
			"has no command":  {"member", mistaken},
			"--endpoints":     {"status", "-e", "ann:" + mistaken + "@127.0.0.1:1"},
			"a user":          {"status", "-e", "ann:" + mistaken + "@localhost"},
		} {
			if out := call(t, exitUsage, want, args...); strings.Contains(out, mistaken[:16]) {
				t.Errorf("the error contains the secret: %s", out)
			}
		}
	}
}

func TestMemberThatServesOnlyPeers(t *testing.T) {
	t.Parallel()
	l, addr := listenLocally(t)
	db := openStore(t, replkv.Config{Peers: "a=" + addr, InsecurePeers: true, Listener: l})
	for _, args := range [][]string{{"status"}, {"check"}, {"member", "ls"}, {"get", "k"}, {"set", "k", "v"}, {"backup", filepath.Join(t.TempDir(), "b")}} {
		call(t, exitNoQuorum, addr+" serves only its peers", append(args, "-e", addr)...)
	}
	l, addr = listenLocally(t)
	srv := grpc.NewServer()
	if err := db.RegisterClient(srv, replkv.AllowAll()); err != nil {
		t.Fatal(err)
	}
	go srv.Serve(l)
	defer srv.Stop()
	call(t, exitNoQuorum, "serves keys, but not the admin service", "status", "-e", addr)
}

func TestTimeoutSaysWhyThereIsNoLeader(t *testing.T) {
	t.Parallel()
	l, addr := listenLocally(t)
	absent, err := process.ReserveAddr()
	if err != nil {
		t.Fatal(err)
	}
	text := secret.Generate()
	openStore(t, replkv.Config{Peers: "a=" + addr + ",b=" + absent, ID: "a", Secret: text, Listener: l, ElectionTimeout: 100 * time.Millisecond})
	s := &script{t: t, dir: t.TempDir(), endpoints: addr}
	s.write("secret", text)
	s.until("get k --timeout 200ms --secret-file secret", "deadline exceeded.* b does not answer at "+absent)
}
