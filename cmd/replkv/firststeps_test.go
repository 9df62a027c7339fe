package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
)

const asProgram = "REPLKV_TEST_AS_PROGRAM"

// runIfProgram is the README's first program, with further settings in JSON. It counts its starts,
// and runs until it is killed.
func runIfProgram() {
	settings := os.Getenv(asProgram)
	if settings == "" {
		return
	}
	cfg, ctx := replkv.Config{Dir: "data"}, context.Background()
	invalid := json.Unmarshal([]byte(settings), &cfg)
	db, err := replkv.Open(cfg)
	if invalid != nil || err != nil {
		log.Fatal(invalid, err)
	}
	err = db.Ready(ctx)
	_, set := db.Set(ctx, "greeting", []byte("hello"))
	item, get := db.Get(ctx, "greeting")
	fmt.Printf("%s, version %d, %v\n", item.Value, item.Version, errors.Join(err, set, get))
	<-db.Done()
	log.Fatal(db.Err())
}

func (s *script) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *script) program(version int, settings string, args ...any) *running {
	s.t.Helper()
	cmd := command(context.Background())
	cmd.Dir, cmd.Env = s.dir, append(cmd.Env, asProgram+"={"+fmt.Sprintf(settings, args...)+"}")
	started, err := process.Start(cmd)
	s.must(err)
	s.t.Cleanup(started.Kill)
	p := &running{Process: started, t: s.t}
	p.says(fmt.Sprintf("^(hello), version %d, <nil>", version))
	return p
}

// fingerprints describes everything in a directory.
func (s *script) fingerprints(dir string) map[string]string {
	all := map[string]string{}
	s.must(filepath.Walk(filepath.Join(s.dir, dir), func(name string, info fs.FileInfo, err error) error {
		if err == nil {
			b, _ := os.ReadFile(name) // a directory has only its time
			all[name] = fmt.Sprint(info.ModTime(), sha256.Sum256(b))
		}
		return err
	}))
	return all
}

func TestFromFirstProgramToThree(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	var addrs [3]string
	for i := range addrs {
		addr, err := process.ReserveAddr()
		s.must(err)
		addrs[i] = addr
	}
	s.endpoints = addrs[0]
	s.run(3, "ls --dir data", "not the directory of a store")
	s.program(1, "").kill()

	before := s.fingerprints("data")
	s.run(0, "get greeting --dir data", "hello")
	s.run(4, "get nothing --dir data")
	s.run(0, "ls --values --dir data", "greeting\thello")
	s.run(0, "export --dir data", `"value":"hello"`)
	s.run(0, "backup all.backup --dir data", "good")
	s.run(3, "ls --dir data -e "+addrs[0], "cannot be combined")
	if !maps.Equal(before, s.fingerprints("data")) {
		t.Error("looking has changed the directory")
	}
	s.serve("--dir data --addr 127.0.0.1:0").stop()
	s.program(2, "").kill()

	s.must(os.RemoveAll(filepath.Join(s.dir, "data")))
	s.run(0, "restore all.backup --dir data")
	s.run(0, "get greeting --dir data", "hello")
	p := s.program(2, "")
	id := regexp.MustCompile(`Peers "(.+?)=`).FindStringSubmatch(s.run(1, "ls --dir data", "in use", `Peers "`))[1]
	p.kill()

	shared := secret.Generate()
	s.write("secret", shared)
	p = s.program(3, `"Peers": "%s=%s", "Secret": %q`, id, addrs[0], shared)
	s.run(0, "get greeting --secret-file secret -o json", `"version":3`)
	p.kill()

	const listed = `"Dir": %q, "ID": %q, "Peers": %q, "Voters": 3, "Secret": %q`
	peers := fmt.Sprintf("%s=%s,b=%s,c=%s", id, addrs[0], addrs[1], addrs[2])
	p = s.program(4, listed, "data", id, peers, shared)
	s.program(5, listed, "b", "b", peers, shared)
	s.program(6, listed, "c", "c", peers, shared)
	s.until("check --secret-file secret", "HEALTHY: all 3")
	p.kill()
	s.until("get greeting --secret-file secret -o json -e "+addrs[2], `"version":6`)
	s.run(3, "ls --dir data", "data belongs to a cluster, so it may lack writes: leave out --dir", "--endpoints")
}

func TestStoppedStoreAnswersLikeRunningOne(t *testing.T) {
	s := &script{t: t, dir: t.TempDir()}
	p := s.serve("--dir data --addr 127.0.0.1:0")
	s.endpoints = p.addr
	t.Setenv("REPLKV_DIR", "data")
	t.Setenv("REPLKV_TTL", "1h")
	var rows strings.Builder
	for i := range 30 { // several pages
		fmt.Fprintf(&rows, `{"key":"a/%d/k","value":%q}`+"\n", i, strings.Repeat("v", 100<<10))
	}
	s.write("rows", rows.String())
	s.run(0, "set k old")
	s.run(0, "import rows")
	s.run(0, "set k new")
	s.run(0, "set brief v --ttl 1h")
	if out := s.run(0, "export k*"); strings.Contains(out, "ttl") {
		t.Errorf("set has used REPLKV_TTL: %s", out)
	}
	if out := s.run(3, "set k v --ttl 9000h"); strings.Count(out, "replkv:") != 1 || strings.Count(out, "Set:") != 1 {
		t.Errorf("the error repeats itself: %s", out)
	}
	want := map[string]string{}
	for _, line := range []string{"ls", "ls -d /", "ls a/ -d /", "ls --values --limit 25", "ls --revision 2", "get k --revision 2", "export a/"} {
		want[line] = s.run(0, line)
	}
	p.stop()
	for line, out := range want {
		if got := s.run(0, line+" --dir data"); got != out {
			t.Errorf("%s: got %.200q, want %.200q", line, got, out)
		}
	}
	s.run(0, "export brief* --dir data", `"ttl":3`)
	s.run(0, "backup all.backup --dir data", "good")
}

func TestRecoverWithoutAddress(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir(), endpoints: "127.0.0.1:1"}
	db, err := replkv.Open(replkv.Config{Dir: filepath.Join(s.dir, "old")})
	s.must(err)
	_, err = db.Set(t.Context(), "greeting", nil)
	s.must(errors.Join(err, db.Close()))
	s.run(0, "recover --yes --dir data old")
	s.program(2, "")
}

func TestDefaultDirectory(t *testing.T) {
	const name, list = "--join 127.0.0.1:1 --voters 3 --insecure", "--addr 127.0.0.1:1 --peers a=127.0.0.1:1,member=127.0.0.1:2"
	for _, c := range []struct{ dirs, flags, want string }{ // want is the ID, or "" for a refusal
		{"", "", "1"}, {"single", "", "single"}, {"single", "--id new", "new"}, {"1 single", "", "1"}, {"locked", "", "1"},
		{"single single2", "", ""}, {"member", "", ""}, {"single", "--cluster-token other", ""},
		{"member", name, "member"}, {"member locked", name, "member"}, {"member member2", name, ""}, {"single", name, ""},
		{"member", list, "a"}, {"1", list, ""},
		{"single", "--dir replkv-data/single", "single"}, {"member", "--dir replkv-data/member", "1"},
	} {
		t.Run(c.dirs+" "+c.flags, func(t *testing.T) {
			t.Chdir(t.TempDir())
			s := &script{t: t}
			for id := range strings.FieldsSeq(c.dirs) {
				cfg := replkv.Config{Dir: filepath.Join(defaultParent, id), ID: id}
				if strings.HasPrefix(id, "member") {
					cfg.Addr = "127.0.0.1:2"
					cfg.Join = []string{"127.0.0.1:2"}
					cfg.InsecurePeers = true
				}
				db, err := replkv.Open(cfg)
				s.must(err)
				defer db.Close()
				if id != "locked" {
					s.must(db.Close())
				}
			}
			cmd := new(cobra.Command)
			m := isMember(cmd)
			m.hasPeers(cmd)
			m.serves, m.log = true, slog.New(slog.DiscardHandler)
			cmd.Flags().StringSliceVar(&m.join, "join", nil, "")
			cmd.Flags().IntVar(&m.voters, "voters", 0, "")
			s.must(cmd.ParseFlags(strings.Fields(c.flags)))
			cfg, err := m.config()
			if cfg.ID != c.want || (c.want == "") != strings.Contains(fmt.Sprint(err), "--dir") {
				t.Errorf("got %q in %q, want %q: %v", cfg.ID, cfg.Dir, c.want, err)
			}
		})
	}
}

func TestDamagedDefaultDirectory(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	for _, id := range []string{defaultID, "other"} {
		db, err := replkv.Open(replkv.Config{Dir: filepath.Join(s.dir, defaultParent, id), ID: id})
		s.must(err)
		s.must(db.Close())
	}
	identity := filepath.Join(defaultParent, defaultID, "identity")
	s.write(identity, "damaged")
	s.run(1, "serve --addr 127.0.0.1:0", "corrupt")
	s.must(os.Remove(filepath.Join(s.dir, identity)))
	s.run(3, "serve --addr 127.0.0.1:0", "identity is missing")

	renamed := filepath.Join(defaultParent, "renamed")
	s.must(os.Rename(filepath.Join(s.dir, defaultParent, defaultID), filepath.Join(s.dir, renamed)))
	s.run(3, "serve --addr 127.0.0.1:0", renamed)
}

func TestExpiredCredential(t *testing.T) {
	t.Parallel()
	s, shared := &script{t: t, dir: t.TempDir()}, secret.Generate()
	s.write("secret", shared)
	s.endpoints = s.serve("--addr 127.0.0.1:0 --secret-file secret").addr
	s.run(0, "secret issue app --write a/,b/ --secret-file secret", `warning: "a/,b/" is one prefix`)
	a, err := secret.Parse(shared)
	s.must(err)
	text, err := a.Issue(secret.Rights{Name: "app", Write: []string{""}, Expires: time.Now().Add(-time.Hour)})
	s.must(err)
	s.write("expired", text)
	for _, line := range []string{"get k", "set k v", "ls", "watch", "status", "check", "member ls", "scrub"} {
		s.run(3, line+" --secret-file expired", "the credential app expired at")
	}
	if out := s.run(3, "backup all.backup --secret-file expired", "expired at"); strings.Contains(out, "--local") {
		t.Errorf("the advice does not help: %s", out)
	}
	a, err = secret.Parse(secret.Generate())
	s.must(err)
	text, err = a.Issue(secret.Rights{Name: "app", Status: true, Expires: time.Now().Add(time.Hour)})
	s.must(err)
	s.write("refused", text)
	for _, line := range []string{"status", "scrub", "accept"} {
		s.run(2, line+" --secret-file refused", "did not accept the credential app")
	}
	if code, _ := explain(&kv.Error{Outcome: kv.OutcomeUnknown, Err: kv.ErrPermissionDenied}); code != exitUnknown {
		t.Errorf("a write in doubt has exit code %d", code)
	}
}
