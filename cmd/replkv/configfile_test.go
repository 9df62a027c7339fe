package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/rpc/peerlist"
)

// configOf returns the Config that serve builds from its flags.
func configOf(args ...string) (replkv.Config, error) {
	root, serve := &cobra.Command{}, &cobra.Command{Use: "serve"}
	root.AddCommand(serve)
	m := isMember(serve)
	m.hasPeers(serve)
	if err := cmp.Or(serve.ParseFlags(args), completeFlags(serve)); err != nil {
		return replkv.Config{}, err
	}
	return m.config()
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := cmp.Or(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestPeersFlag(t *testing.T) {
	for args, want := range map[string]string{
		"--peers 2=127.0.0.1:2":                                      "1 bootstraps 1=127.0.0.1:50051,2=127.0.0.1:2",
		"--id a --peers b=localhost:2":                               "a bootstraps a=127.0.0.1:50051,b=localhost:2",
		"--id a --addr a:1 --peers b=b:1 --insecure":                 "a bootstraps a=a:1,b=b:1",
		"--id b --peers a=a:1,B=tcp://B:1, --insecure":               "b at b:1 lists a=a:1,b=b:1",
		"--addr b:1 --peers a=a:1 --peers b=b:1 --insecure":          "b at b:1 lists a=a:1,b=b:1",
		"--peers x=127.0.0.1:50051,y=127.0.0.1:2":                    "x at 127.0.0.1:50051 lists",
		"--id c --peers a=a:1,b=b:1 --insecure":                      `no member has the ID "c"`,
		"--id a --addr c:1 --peers a=a:1,b=b:1 --insecure":           "the list has a=a:1, but the member's address is c:1",
		"--id a --peers a=a:1,b=b:1":                                 "can be reached from other hosts",
		"--peers x=192.0.2.201:1,y=192.0.2.202:1 --insecure":         "give --id",
		"--id a --peers a=https://localhost:1,b=https://localhost:2": "asks for TLS",
		"--id a --peers a=a:1,b=b":                                   `"b" has no port`,
	} {
		cfg, err := configOf(strings.Fields(args)...)
		got := fmt.Sprintf("%s bootstraps %s", cfg.ID, peerlist.Format(cfg.InitialCluster...))
		if err != nil {
			got = err.Error()
		} else if cfg.Peers != "" {
			got = fmt.Sprintf("%s at %s lists %s", cfg.ID, cfg.Addr, cfg.Peers)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
}

func TestConfigFile(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ann")
	t.Setenv("USERPROFILE", "/home/ann")
	writeFile(t, "conf", "\ufeff; member a\r\nID: a # the first\r\nexport REPLKV_DIR='~/data'\r\ninsecure = yes\r\n--peers = [\"a=a:1\", \"b=b:1\"]\r\n")
	cfg, err := configOf("--config", "conf")
	if err != nil || cfg.Dir != filepath.FromSlash("/home/ann/data") || cfg.Peers != "a=a:1,b=b:1" || cfg.Addr != "a:1" {
		t.Fatalf("config = %+v, %v; want Dir /home/ann/data, Peers a=a:1,b=b:1 and Addr a:1", cfg, err)
	}
}

func TestMemberDoesNotMove(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("PLACE", "elsewhere")
	for _, literal := range []string{"'data'", "~/data", "$PLACE/data"} {
		writeFile(t, filepath.Join(literal, "identity"), "")
		writeFile(t, "conf", "dir = "+literal)
		_, err := configOf("--config", "conf")
		if !strings.Contains(fmt.Sprint(err), "move the data") {
			t.Errorf("error for dir = %s is %v, want advice to move the data", literal, err)
		}
	}

	db, err := replkv.Open(replkv.Config{Dir: "store", ID: "1", ClusterToken: "'blue'"})
	if err := cmp.Or(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	writeFile(t, "conf", "dir = store\naddr = 127.0.0.1:0\ncluster-token = 'blue'")
	call(t, exitFailed, replkv.ErrWrongCluster.Error(), "serve", "--config", "conf")
}

func TestLargeFileIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "large", strings.Repeat("\n", input.MaxFileBytes+1))
	for _, args := range [][]string{
		{"status", "--secret-file", "large"},
		{"status", "--ca", "large"},
		{"status", "--ca", "large", "--cert", "large", "--key", "large"},
		{"serve", "--config", "large"},
	} {
		var out strings.Builder
		if code := run(t.Context(), args, strings.NewReader(""), &out, &out); code == 0 || !strings.Contains(out.String(), "large is larger than 4") {
			t.Errorf("%v exits with %d and says %q, want the limit", args, code, &out)
		}
	}
}
