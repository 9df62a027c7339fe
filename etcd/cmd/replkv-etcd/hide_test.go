package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestUsageErrorsOmitLongArguments(t *testing.T) {
	const key = "-----BEGIN KEY-----\nconfidential\n-----END KEY-----"
	for _, args := range [][]string{{key}, {"--", key}, {"--election-timeout", key}} {
		var out strings.Builder
		err := run(t.Context(), args, noEnv, &out, &out)
		if err == nil || strings.Contains(out.String()+err.Error(), "confidential") {
			t.Errorf("%q: error %v after %.100q; want an error without the key", args, err, &out)
		}
	}
}

// TestErrorsOmitLongSettings tries each flag in a variable and in a file. The directory is a file, so no
// member starts.
func TestErrorsOmitLongSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	file := filepath.Join(t.TempDir(), "etcd.yml")
	fails := func(settings string, variables map[string]string, args ...string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
			t.Fatal(err)
		}
		err := run(t.Context(), args, func(name string) string { return variables[name] }, io.Discard, io.Discard)
		if err == nil || strings.Contains(err.Error(), "confidential") {
			t.Errorf("%.60q, %.30q: error %.400v; want one without the key", settings, variables, err)
		}
	}
	for _, text := range []string{"-----BEGIN KEY-----\nconfidential\n-----END KEY-----", strings.Repeat("eyJ.confidential/", 20)} {
		fails("? {a: "+strconv.Quote(text)+"}\n: b", nil, "--config-file", file)
		new(options).flags(io.Discard).VisitAll(func(f *flag.Flag) {
			if f.Name != "data-dir" {
				fails("", map[string]string{envName(f.Name): text}, "--data-dir", file)
				fails(fmt.Sprintf("data-dir: %q\n%s: %q", file, f.Name, text), nil, "--config-file", file)
			}
		})
	}
}
