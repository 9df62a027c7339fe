package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
)

const pemText = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIprivate\nlast==\n-----END PRIVATE KEY-----"

// reachableStore returns a store, and the flags that reach it.
func reachableStore(t *testing.T) (*replkv.DB, []string) {
	text := secret.Generate()
	file := filepath.Join(t.TempDir(), "secret")
	writeFile(t, file, text)
	l, addr := listenLocally(t)
	return openStore(t, replkv.Config{Peers: "a=" + addr, Secret: text, Listener: l}), []string{"-e", addr, "--secret-file", file}
}

func TestTextMayBeginWithADash(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	for _, text := range []string{"-1", "-0.5e3", "-.5", "- item", "---", "---\na: b\n", "-- comment", "-x\n-y", "->", "-é", pemText} {
		for _, args := range [][]string{
			append([]string{"set", "k", text}, flags...),
			append(flags, "put", "--ttl", "1h", "k", "--if-absent", text, "-ojson"),
			append(flags, "set", "--", "k", text),
		} {
			call(t, 0, "", args...)
			if item, err := db.Get(t.Context(), "k"); err != nil || string(item.Value) != text {
				t.Errorf("%q has stored %q, %v", args, item.Value, err)
			}
			call(t, 0, "", append(flags, "del", "k")...)
		}
	}
	call(t, 0, "-3", append(flags, "add", "-7", "--", "-3")...)
	call(t, 0, "-3", append(flags, "get", "-7")...)
	call(t, 0, "", append(flags, "del", "-7")...)
	for _, typo := range []string{"-ttl", "--tll", "---if-absent", "--ttl 5m", "-?"} {
		call(t, exitUsage, "", append(flags, "set", "k", typo)...)
	}
	call(t, exitUsage, "", append(flags, "set", pemText)...)
	call(t, exitUsage, "needs an argument", append(flags, "set", "k", "-1", "--ttl")...)
	call(t, exitUsage, `"-2" for "--if-revision"`, append(flags, "set", "k", "-1", "--if-revision", "-2")...)
}

func TestUsageErrorsOmitLongArguments(t *testing.T) {
	t.Parallel()
	_, flags := reachableStore(t)
	for _, text := range []string{pemText, "a\nprivate", "db:5432\npassword=private", strings.Repeat("eyJ.private/", 20), "-x" + strings.Repeat(` "private"`, 20)} {
		for _, args := range [][]string{
			{text}, {"member", text}, {"version", text}, {"ls", "a", text}, {"ls", "--" + text}, {"ls", "--limit", text}, {"ls", "--limit=" + text},
			append(flags, "add", "k", text), append(flags, "txn", "put k "+text), append(flags, "ls", "-o", text),
		} {
			if out := call(t, exitUsage, "", args...); strings.Contains(out, "private") {
				t.Errorf("%.20q repeats its argument: %s", args, out)
			}
		}
	}
	if out := call(t, exitUsage, "", "serve", "--dir", t.TempDir(), "--addr", "127.0.0.1:0", "--id", pemText); strings.Contains(out, "mc4ca") {
		t.Errorf("the error has the argument in lower case: %s", out)
	}
	missing := filepath.Join(t.TempDir(), strings.Repeat("long-name/", 10))
	call(t, exitUsage, missing+".txt", "serve", "--config", missing+".txt")
}

func TestHabitsLeadToOurCommand(t *testing.T) {
	t.Parallel()
	for typed, want := range map[string]string{
		"get --prefix a/": "ls --values", "get a/ --prefix=true": "ls --values", "get -recurse a/": "ls --values", "KEYS *": "ls", "rm -r k": "del", "incr n": "add",
		"--endpoints=a:1 endpoint health": "check", "endpoint --cluster status": "status", "snapshot save f": "backup", "snapshot restore f": "restore",
		"ttl k": "export", "stauts": "status", "dell k": "del", "DEL k": "del",
	} {
		call(t, exitUsage, "next: replkv "+want, strings.Fields(typed)...)
	}
	for _, typed := range []string{"ttl", "all", "sql"} {
		if out := call(t, exitUsage, "", typed); strings.Contains(out, "del") {
			t.Errorf("%s suggests a deletion: %s", typed, out)
		}
	}
}

func TestHintsLeaveStdoutAlone(t *testing.T) {
	t.Parallel()
	_, flags := reachableStore(t)
	for _, c := range []struct{ line, stdout, hint string }{
		{"set app/* -", "2\n", "leave VALUE out"},
		{"get app/*", "-", ""},
		{"ls app/*", "app/*\n", ""},
		{"ls none/", "", ""},
		{"ls ap*", "app/*\n", ""},
		{"ls a*p/", "", `"a"`},
		{"ls -d / a??/", "", `"a"`},
		{"export a*p/", "", `"a"`},
	} {
		var stdout, stderr strings.Builder
		code := run(t.Context(), append(strings.Fields(c.line), flags...), strings.NewReader("stdin"), &stdout, &stderr)
		if code != 0 || stdout.String() != c.stdout || !strings.Contains(stderr.String(), c.hint) || c.hint == "" && stderr.Len() > 0 {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q; want 0, %q and %q", c.line, code, &stdout, &stderr, c.stdout, c.hint)
		}
	}
}

func TestEmptyVariableThatOverridesTheFileIsReported(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	writeFile(t, file, "archive = somewhere\nzone = a\nmetrics = 127.0.0.1:0\nid = a\nstop = here\n")
	for name, value := range map[string]string{"ARCHIVE": "", "ZONE": ` "" `, "METRICS": "", "ID": "b", "LISTEN": ""} {
		t.Setenv("REPLKV_"+name, value)
	}
	out := call(t, exitUsage, "REPLKV_ARCHIVE is empty", "serve", "--config", file, "--metrics", "127.0.0.1:0")
	if !strings.Contains(out, "REPLKV_ZONE is empty") || strings.Count(out, "warning") != 2 {
		t.Errorf("want warnings of the archive and the zone only: %s", out)
	}
}
