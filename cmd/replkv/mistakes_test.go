package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/secret"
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
			t.Errorf("with%s:\n%s", flags, &p.Log)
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
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.write("right", secret.Generate())
	s.write("wrong", secret.Generate())
	s.endpoints = s.serve("--addr 127.0.0.1:0 --secret-file right").addr
	for _, line := range []string{"status --secret-file wrong", "check --secret-file wrong", "get k --secret-file wrong", "set k v --secret-file wrong", "get k --timeout 1s"} {
		out := strings.TrimPrefix(s.run(exitNoQuorum, line), "replkv: ")
		if !strings.HasPrefix(out, "cannot connect: give ") || strings.Contains(out, "Config.") || strings.Contains(out, "no leader") {
			t.Errorf("%s: %s", line, out)
		}
	}

	s.run(0, "set stock 3 --secret-file right")
	for _, read := range []string{"get stock", "ls --values", "ls --values -d /", "export"} {
		s.run(0, read+" --local --secret-file right", "3")
	}
	for condition, warns := range map[string]bool{"> 19": true, "= 3": false, "< abc": false} {
		cmd := command(t.Context(), "txn", "-e", s.endpoints, "--secret-file", filepath.Join(s.dir, "right"), "if value stock "+condition)
		if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "by its bytes") != warns {
			t.Errorf("%s: %v: %s", condition, err, out)
		}
	}
}
