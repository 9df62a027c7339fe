package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/cli"
)

// unusual has keys and values that a loop in a shell would spoil, in the form of export.
const unusual = `{"key":"jobs/\n-x *","value":"two\nlines\n"}
{"key":"jobs/empty","value":""}
{"key":"jobs/leased","value":"a","lease":77,"ttl":3600}
{"key":"jobs/leased too","value":"b","lease":77,"ttl":3600}
{"keyBase64":"am9icy//AA==","valueBase64":"/wD+"}
`

var changingFields = regexp.MustCompile(`,"revision":\d+,"version":\d+`)
var leaseFields = regexp.MustCompile(`"ttl":3[0-9]{3},"leaseText":"77","cluster":"[0-9a-f]+","leaseKind":"grant","wholeTtlMs":3600000`)

// wantUnusual checks that the keys under jobs/ are those of unusual.
func (s *script) wantUnusual() {
	s.t.Helper()
	if got := leaseFields.ReplaceAllString(changingFields.ReplaceAllString(s.run(0, "export jobs/"), ""), `"ttl":3600!`); got != strings.ReplaceAll(unusual, "3600", "3600!") {
		s.t.Fatalf("the keys are\n%swant\n%s", got, unusual)
	}
}

// TestArchive follows the tasks of docs/backup.md and docs/restore.md.
func TestArchive(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	var keys [2]*age.X25519Identity
	for i := range keys {
		var err error
		//lint:ignore SA1019 users have such keys
		if keys[i], err = age.GenerateX25519Identity(); err != nil {
			t.Fatal(err)
		}
		s.write(fmt.Sprint("key", i), "# a key\r\n"+keys[i].String()+"\r\n")
	}
	public := keys[0].Recipient().String()
	serve := "--addr 127.0.0.1:0 --archive ./archive --archive-max-loss 100ms --encrypt-to " + public
	s.run(3, "serve --addr 127.0.0.1:0 --archive ./archive --encrypt-to key0", "contains a secret key")
	s.run(3, "serve "+serve+" --archive-restore", "needs --identity")
	one := s.serve(serve + " --dir one")
	s.endpoints = one.addr
	s.until("status", "archive: lags .* newest verified base")

	for _, location := range []string{"archive", "s3.example.com/bucket", "ann@nas:/path"} { // only the first exists
		s.run(3, "serve --addr 127.0.0.1:0 --dir refused --archive "+location, "s3://bucket/prefix", "write ./"+location)
	}

	s.write("data.jsonl", unusual)
	s.run(0, "import data.jsonl", "5 keys written")
	s.wantUnusual()
	good := strings.TrimSpace(s.run(0, "set other 1"))
	s.run(0, "backup all.age --encrypt-to "+public, "good", "revision "+good)
	s.run(3, "verify all.age", "give --identity")
	s.run(1, "verify all.age --identity key1", "cannot be decrypted")
	s.run(0, "verify all.age --identity key0", "good")

	s.until("archive ls archive", `to +revision `+good+` `)
	s.run(0, "archive verify archive --identity key0", "good: timeline", "revision "+good)
	s.run(1, "archive verify archive --identity key1", "cannot be decrypted")
	var reached struct{ Time string }
	if err := json.Unmarshal([]byte(s.run(0, "restore archive --identity key0 --dir good -o json --revision "+good, `"revision":`+good)), &reached); err != nil {
		t.Fatal(err)
	}
	for _, from := range []string{"--revision " + good, "--from all.age --identity key0", "--from archive --identity key0 --at " + reached.Time} {
		s.run(0, "del --prefix jobs/l*")
		s.run(0, "del jobs/empty")
		s.run(0, "copy jobs/ --if-absent "+from, "3 keys written, 2 left alone")
		s.wantUnusual()
	}
	s.run(3, "copy jobs/ --from archive --at=", "must be a time")
	s.run(3, "restore archive --dir new --revision 0", "must be positive")
	s.write("brief.jsonl", `{"key":"brief","value":"","ttl":600}`)
	s.run(0, "import brief.jsonl")
	brief := strings.TrimSpace(s.run(0, "set other 1"))
	s.run(0, "del brief") // which ends its lease
	if out := s.run(0, "export brief* --revision "+brief); out != "1 keys left out because their lease has ended\n" {
		t.Errorf("the export of a key without a lease is %q", out)
	}
	s.run(0, "restore archive --dir next --identity key0", "gone for good, continue its archive: add --archive ./archive --encrypt-to")
	s.run(3, "copy jobs/", "give --from")
	s.run(3, "copy jobs/ --from all.age --at -1h", "need an archive")
	s.run(1, "restore archive --dir new --identity key1", ".base.enc", "cannot be decrypted")
	s.run(1, "restore archive --dir new --identity key0 --at -1h", "begins with", "the newest point that can be restored is revision")
	s.run(3, "restore archive --dir new --at yesterday", "not a time")

	last := strings.TrimSpace(s.run(0, "set other 2"))
	s.until("status", "restores up to revision "+last+",")
	one.kill()
	two := s.serve(serve + " --dir two --archive-restore --identity key0")
	s.endpoints = two.addr
	s.wantUnusual()
	s.run(0, "get other", "2")
	s.until("archive ls archive", "restored from revision "+last)
	two.stop()

	bases, err := filepath.Glob(filepath.Join(s.dir, "archive/*/base/*.enc"))
	for _, name := range bases {
		err = os.Remove(name)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.run(1, "archive ls archive", "PROBLEM", "is missing")
}

// TestBranches chooses between two clusters that have written into one archive.
func TestBranches(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	const serve = "--addr 127.0.0.1:0 --archive ./archive --archive-max-loss 100ms --dir "
	var names []string
	for _, name := range []string{"first", "second"} {
		token := " --cluster-token " + name // otherwise the same port would give both the same ID
		if name == "second" {               // only a store that has begun without the archive can add a branch
			s.run(1, "serve "+serve+name, "the archive has data")
			s.serve("--addr 127.0.0.1:0 --dir " + name + token).stop()
		}
		p := s.serve(serve + name + token)
		s.endpoints = p.addr
		s.write("leased.jsonl", fmt.Sprintf(`{"key":%q,"value":"","lease":77,"ttl":3600}`, name))
		s.run(0, "import leased.jsonl")
		s.run(0, "set from "+name)
		var report struct{ Archive struct{ Timeline string } }
		if err := json.Unmarshal([]byte(s.until("status -o json", `"timeline":`)), &report); err != nil {
			t.Fatal(err)
		}
		if names = append(names, report.Archive.Timeline); name == "second" {
			s.run(0, "copy first* --from archive --timeline "+names[0], "1 keys written")
			if out := s.run(0, "export first*", `"lease":`); strings.Contains(out, `"lease":77,`) {
				t.Errorf("the key has joined another cluster's lease: %s", out)
			}
		}
		p.stop()
	}
	s.run(3, "serve "+serve+"x --timeline "+names[0], "needs --archive-restore")
	s.run(3, "serve "+serve+"x --archive-restore", "several branches")
	for _, dir := range []string{"third", "fourth"} { // the name stays valid
		p := s.serve(serve + dir + " --archive-restore --timeline " + names[0])
		s.endpoints = p.addr
		s.run(0, "get from", map[string]string{"third": "first", "fourth": "third"}[dir])
		s.run(0, "set from "+dir)
		p.stop()
	}
	s.write("member.conf", "timeline = "+names[0])
	newest := regexp.MustCompile(`revision \d+`).FindString(s.run(0, "restore archive --config member.conf --dir by-file"))
	s.run(3, "archive retire ./archive "+names[1]+" typo", `no timeline "typo"`)
	s.run(0, "archive ls archive", "there are 2 branches")
	s.run(0, "archive retire ./archive "+names[1], "retired "+names[1])
	s.run(0, "archive ls archive", ", retired")
	s.run(0, "archive verify archive", newest+" ")
	s.run(0, "archive retire --undo ./archive "+names[1])
	s.run(3, "archive verify archive", "several branches")
}

// TestProbesDuringRestore uses a server that never answers.
func TestProbesDuringRestore(t *testing.T) {
	t.Parallel()
	asked := make(chan struct{}, 1)
	bucket := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		wait.Wake(asked)
		<-r.Context().Done()
	}))
	defer bucket.Close()
	s := &script{t: t, dir: t.TempDir()}
	s.write("keys", "[default]\naws_access_key_id = id\naws_secret_access_key = secret\n")
	p := s.start("serve --addr 127.0.0.1:0 --metrics 127.0.0.1:0 --archive-restore --archive s3://bucket/x?region=r&credentials-file=keys&endpoint=" + bucket.URL)
	url := p.says(`metrics at (\S+)`)
	<-asked
	for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
		res, err := http.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		if res.Body.Close(); res.StatusCode != want {
			t.Errorf("GET %s = %s, want status %d", path, res.Status, want)
		}
	}
	p.stop()
}

func TestServeIgnoresTimelineOfRestore(t *testing.T) {
	t.Setenv("REPLKV_TIMELINE", "a")
	if cfg, err := (&serveOptions{archive: cli.Archiving{Settings: archive.Config{Timeline: "a"}}}).archiveConfig(); err != nil || cfg.Timeline != "" {
		t.Errorf("archiveConfig() = %+v, %v; want no Timeline", cfg, err)
	}
}
