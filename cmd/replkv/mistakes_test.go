package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// programStore leaves the directory data as a program would.
func (s *script) programStore() {
	db, err := replkv.Open(replkv.Config{Dir: filepath.Join(s.dir, "data")})
	s.must(err)
	for _, value := range []string{"old", "new"} {
		_, err = db.Set(s.t.Context(), "price", []byte(value))
		s.must(err)
	}
	s.must(db.Close())
}

func TestServeKeepsHistoryOfProgram(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.programStore()
	for flags, keeps := range map[string]bool{"": true, " --id local": false, " --history 1h": false} {
		p := s.serve("--dir data --addr 127.0.0.1:0" + flags)
		if p.stop(); strings.Contains(p.Log.String(), "keeping all history") != keeps {
			t.Errorf("serve%s logs that it keeps all history = %v, want %v:\n%s", flags, !keeps, keeps, &p.Log)
		}
	}
}

func TestRecoverWithoutLog(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.programStore()
	s.must(os.RemoveAll(filepath.Join(s.dir, "data", "log")))
	s.run(exitFailed, "ls --dir data", "the log is missing", "replkv recover")
	s.run(0, "recover -y --dir new data", "the log is missing", "may be lost", "Restore only here")
	s.run(0, "get price --dir new", "new")
	s.must(os.Remove(filepath.Join(s.dir, "data", "identity")))
	s.run(exitUsage, "ls --dir data", "identity is missing")
	s.run(exitFailed, "inspect data", "identity is missing")
}

func TestWordsForWrongSecretAndNumbers(t *testing.T) {
	sweep.Alone(t, "needs answers within 3 s of real time")
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.write("right", secret.Generate())
	s.write("wrong", secret.Generate())
	s.endpoints = s.serve("--addr 127.0.0.1:0 --secret-file right").addr
	for _, line := range []string{"status --secret-file wrong", "check --secret-file wrong", "get k --secret-file wrong", "set k v --secret-file wrong", "get k --timeout 3s"} {
		out := strings.TrimPrefix(s.run(exitNoQuorum, line), "replkv: ")
		if !strings.HasPrefix(out, "cannot connect: give ") || strings.Contains(out, "Config.") || strings.Contains(out, "no leader") {
			t.Errorf(`output of %s = %q, want "cannot connect: give ...", without "Config." or "no leader"`, line, out)
		}
	}

	s.run(0, "set stock 3 --secret-file right")
	for _, read := range []string{"get stock", "ls --values", "ls --values -d /", "export"} {
		s.run(0, read+" --local --secret-file right", "3")
	}
	for condition, warns := range map[string]bool{"> 19": true, "= 3": false, "< abc": false} {
		cmd := command(t.Context(), "txn", "-e", s.endpoints, "--secret-file", filepath.Join(s.dir, "right"), "if value stock "+condition, "get stock", "else", "get stock")
		if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "by its bytes") != warns {
			t.Errorf("txn with %q = %q, %v; want success, with a warning about bytes: %v", condition, out, err, warns)
		}
	}
}

func TestZonesAndEncryptedValuesAreShown(t *testing.T) {
	t.Parallel()
	const mark = "qZ7vK1xW9pL3mB5t"
	s := &script{t: t, dir: t.TempDir()}
	c, err := encrypt.New(secret.Generate())
	s.must(err)
	db, err := replkv.Open(replkv.Config{Dir: filepath.Join(s.dir, "data")})
	s.must(err)
	_, hidden := replkv.Table[string]{Store: db, Prefix: "hidden/", Codec: c.Codec(nil)}.Set(t.Context(), "k", mark)
	_, plain := replkv.Table[string]{Store: db, Prefix: "plain/"}.Set(t.Context(), "k", mark)
	s.must(errors.Join(hidden, plain, db.Close()))
	s.run(0, "ls --values --dir data", "hidden/k\t(encrypted, 75 bytes)")
	for prefix, want := range map[string]bool{"hidden/": false, "plain/": true} {
		for r, err := range records.Read(strings.NewReader(s.run(0, "export --dir data "+prefix, prefix)), records.FormatOwn, io.Discard) {
			if err != nil || strings.Contains(string(r.Value), mark) != want {
				t.Errorf("the export of %s: %q, %v", prefix, r.Value, err)
			}
		}
	}
	s.run(exitUsage, "set k v --dir data", "replkv serve --dir data")
	s.run(exitUsage, "del k --dir data", "replkv serve --dir data")

	s.endpoints = s.serve("--dir data --addr 127.0.0.1:0 --zone rack-7").addr
	for _, line := range []string{"status", "member ls", "members -o json"} {
		s.run(0, line, "rack-7")
	}
}
