package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

var awkward = []string{"$(echo x):1", "`echo x`", "a b", "it's", "-x", "--help", "[::1]:1", "*", "~", "a;b", `"a\nb"`, "a\nb", "\x1b[2J'\\", "\u009b2J", "\xff", "\u202e"}

// pasted returns the arguments that replkv receives if a command line is pasted into bash.
func pasted(t *testing.T, command string) []string {
	t.Helper()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("needs bash")
	}
	if strings.ContainsFunc(command, unprintable) {
		t.Errorf("%q is not printable", command)
	}
	cmd := exec.Command("bash", "-c", `shopt -s failglob; replkv() { printf '%s\0' "$@"; }; `+command)
	cmd.Dir = t.TempDir()
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("bash could not run the suggestion %s: %v", command, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

// parsed returns the values of the given flags and the arguments in a pasted command line.
func parsed(t *testing.T, command string, flags ...string) (out []string) {
	t.Helper()
	cmd, args, err := (&app{}).root().Find(pasted(t, command))
	if err == nil {
		err = cmd.ParseFlags(args)
	}
	if err != nil {
		t.Fatalf("could not parse the suggestion %s: %v", command, err)
	}
	for _, name := range flags {
		out = append(out, cmd.Flags().Lookup(name).Value.String())
	}
	return append(out, cmd.Flags().Args()...)
}

func TestSuggestedCommands(t *testing.T) {
	for _, text := range awkward {
		check := func(command string, flags []string, want ...string) {
			t.Helper()
			if got := parsed(t, command, flags...); !slices.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", command, got, want)
			}
		}
		advice := func(voter bool) string {
			s := threeMembers()
			s.Answers["2"].Members = append(s.Answers["2"].Members, &replkvv1.Member{Id: "-n", Address: text, Voter: voter})
			_, command, _ := strings.Cut(s.report().Next, "run: ")
			return command
		}
		disk, machine, _ := strings.Cut(advice(true), ". If its machine is lost, run: ")
		check(disk, nil, "-n", "-n", text)
		check(machine, nil, "-n", "NEW", "ADDRESS")
		remove, add, _ := strings.Cut(advice(false), " && ")
		check(remove, nil, "-n")
		check(add, []string{"nonvoter"}, "true", "-n", text)

		s := newSurvey(0)
		s.Answers["n"] = &replkvv1.StatusResponse{Id: "n", Address: text, AwaitsAdd: true}
		_, add, _ = strings.Cut(s.report().Next, "run: ")
		check(add, nil, "n", text)

		var out bytes.Buffer
		if err := (&app{out: &out}).showBootstrapped(replkv.Config{ID: "-n", Addr: "127.0.0.1:1", Dir: text, ClusterToken: text, InsecurePeers: true}, restored{}); err != nil {
			t.Fatal(err)
		}
		_, serve, _ := strings.Cut(strings.TrimSpace(out.String()), "\nnext: ")
		check(serve, []string{"id", "dir", "cluster-token"}, "-n", text, text)
	}
}

// TestUsersText stores awkward keys and values, and checks every command that prints them.
func TestUsersText(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	addr := s.serve("--addr 127.0.0.1:0").addr
	raw := func(command string, args ...string) string {
		var out bytes.Buffer
		words := strings.Split(command, ",")
		if words[0] != "inspect" && words[0] != "verify" {
			words = append(words, "-e", addr)
		}
		run(t.Context(), slices.Concat(words, []string{"--"}, args), nil, &out, &out)
		return out.String()
	}
	shown := func(command string, args ...string) string {
		t.Helper()
		out := raw(command, args...)
		if out == "" || strings.ContainsFunc(out, func(r rune) bool { return unprintable(r) && r != '\n' && r != '\t' }) {
			t.Errorf("output of %s %q = %q, want printable text that is not empty", command, args, out)
		}
		return out
	}
	for _, text := range awkward {
		shown("get", text)
		shown("set", text, text)
		if got := raw("get", text); got != text {
			t.Errorf("get into a pipe: %q, want %q", got, text)
		}
		var item itemReport
		if err := json.Unmarshal([]byte(shown("get,-o,json", text)), &item); err != nil || item.KeyBase64 == "" && item.Key != text {
			t.Errorf("%q as JSON: %+v, %v", text, item, err)
		}
		shown("set,--if-absent", text, "v")
		shown("inspect", filepath.Join(s.dir, text))
		shown("verify", filepath.Join(s.dir, text))
		if out := shown("member,add,--nonvoter", "n", text+"$:1"); !strings.Contains(out, "invalid") {
			t.Errorf("member add: %s", out)
		}
		shown("set", text+benchPrefix, "v")
		_, del, _ := strings.Cut(strings.TrimSpace(shown("bench,--prefix="+text)), "run: ")
		if got := parsed(t, del); !slices.Equal(got, []string{text + benchPrefix}) {
			t.Errorf("%s deletes %q", del, got)
		}
		shown("del", text+benchPrefix)
	}
	shown("ls,--values")
	shown("txn", `ls ""`)
	keys := strings.Split(strings.TrimSpace(shown("ls")), "\n")
	if slices.Sort(keys); len(slices.Compact(keys)) != len(awkward) {
		t.Errorf("two keys look alike: %q", keys)
	}
}

func TestFilesAreForTheOwner(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.endpoints = s.serve("--addr 127.0.0.1:0").addr
	for _, command := range []string{"backup", "debug bundle"} {
		name := filepath.Join(s.dir, "out")
		s.write("out", "from last week")
		if err := os.Chmod(name, 0o644); err != nil {
			t.Fatal(err)
		}
		s.run(0, command+" out")
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("mode of the file from %s = %v, %v; want -rw-------", command, info.Mode(), err)
		}
	}
}

// A mistyped address must not cost the cluster the member.
func TestReplaceChecksAddressFirst(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.endpoints = s.serveFirst("--id 1").addr
	s.serve("--id 2 --addr 127.0.0.1:0 --join " + s.endpoints)
	three := s.serve("--id 3 --addr 127.0.0.1:0 --join " + s.endpoints)
	s.until("check", "all 3 voters")
	three.kill()
	s.until("check", "2 of 3 voters")
	s.run(3, "member replace 3 3 127.0.0.1", "a port from 1 to 65535")
	s.run(0, "member ls", three.addr)
}

func TestEscapedJSONCopiesOnlyToEscape(t *testing.T) {
	if got, want := string(escapedJSON([]byte("\x7fé\u009b\U000e0001~\n"))), `\u007fé\u009b\udb40\udc01~`+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	printable := []byte(strings.Repeat("aé", 1000))
	if n := testing.AllocsPerRun(100, func() { escapedJSON(printable) }); n != 0 {
		t.Errorf("printable text takes %v allocations, want none", n)
	}
}
