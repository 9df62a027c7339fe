package main

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

// misplaced are secrets that have got into the wrong place.
var misplaced = []string{pemText, strings.Repeat("eyJ.private/", 30), strings.Repeat("eyJ.private", 15), strings.Repeat("MC4CAQAwBQYprivate/", 8)}

// failsWithoutRepeating runs a command, and checks its error, if there is one.
func failsWithoutRepeating(t *testing.T, stdin string, args ...string) (failed bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var stdout, stderr strings.Builder
	code := run(ctx, args, strings.NewReader(stdin), &stdout, &stderr)
	if code != 0 && strings.Contains(stderr.String(), "private") {
		t.Errorf("%.30q with the input %.30q repeats it: %.400s", args, stdin, &stderr)
	}
	return code != 0
}

func TestErrorsOmitLongInput(t *testing.T) {
	t.Parallel()
	_, flags := reachableStore(t)
	for _, text := range misplaced {
		quoted := strconv.Quote(text)
		for command, inputs := range map[string][]string{
			"txn": {text, "set k 1\n" + strings.TrimPrefix(text, "-----BEGIN PRIVATE KEY-----"), "set k " + quoted[:len(quoted)-1], "set k " + quoted + "x", "set k a " + quoted,
				"set " + quoted + " 1\nset " + quoted + " 2", "put k " + quoted, quoted, "add k " + quoted, "if version k = " + quoted},
			"txn --json": {text, quoted, "[" + quoted + "]", `[["add", "k", ` + quoted + "]]", "[[" + quoted + "]]"},
			"import":     {text, `{` + quoted + `:1}`, `{"key":"k","value":"","lease":` + quoted + "}", `{"key":"k","value":"","ttl":` + quoted + "}", `{"key":"k","valueBase64":` + strconv.Quote(text+"!") + "}"},
		} {
			for _, stdin := range inputs {
				if !failsWithoutRepeating(t, stdin, append(strings.Fields(command), flags...)...) {
					t.Errorf("%s has accepted %.30q", command, stdin)
				}
			}
		}
		for _, args := range [][]string{append(flags, "get", text), {"verify", text}, {"inspect", text}, append(flags, "import", text)} {
			failsWithoutRepeating(t, "", args...)
		}
	}
	key := "tenants/" + strings.Repeat("long/", 20)
	call(t, exitNotFound, key, append(flags, "get", key)...)
	call(t, exitFailed, "/unmounted/"+key, "verify", "/unmounted/"+key)
	call(t, exitUsage, `invalid operation "set ..."`, append(flags, "txn", "set config/service/greeting hello world")...)
}

// TestErrorsOmitLongSettings tries each flag of serve in a variable and in a file. The directory is
// a file, so no member starts.
func TestErrorsOmitLongSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	file := filepath.Join(t.TempDir(), "settings")
	serve := func(settings string) {
		writeFile(t, file, settings)
		if !failsWithoutRepeating(t, settings, "serve", "--config", file, "--dir", file) {
			t.Errorf("%.30q is accepted", settings)
		}
	}
	serve("q83vEjRWeJprivate8SNFZ4kKvN7xI0VniQq83vEjRWeJA=")
	cmd := (&app{}).serveCommand()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		t.Run(f.Name, func(t *testing.T) {
			for _, text := range misplaced {
				serve(f.Name + " = " + strconv.Quote(text))
			}
			for _, text := range misplaced {
				t.Setenv("REPLKV_"+strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")), text)
				serve("")
			}
		})
	})
}
