package replkvcaddy

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/caddyserver/caddy/v2"

	"github.com/replkv/replkv/internal/testkit/process"
)

// logFile stands for Caddy's own writer, which needs more modules.
type logFile struct{ Name string }

func init() { caddy.RegisterModule(logFile{}) }

func (logFile) CaddyModule() caddy.ModuleInfo {
	return caddy.ModuleInfo{ID: "caddy.logging.writers.testfile", New: func() caddy.Module { return new(logFile) }}
}

func (f logFile) String() string                      { return f.Name }
func (f logFile) WriterKey() string                   { return f.Name }
func (f logFile) OpenWriter() (io.WriteCloser, error) { return os.Create(f.Name) }

func TestPathsAsSecretsReachCaddysLog(t *testing.T) {
	t.Setenv("XDG_DATA_HOME", t.TempDir())
	addr, err := process.ReserveAddr()
	check(t, err)
	const path = "/etc/caddy/a-long-name-for-a-file.key"
	file := filepath.Join(t.TempDir(), "log")
	const admin = `"admin": {"disabled": true, "config": {"persist": false}}`
	t.Cleanup(func() {
		check(t, caddy.Load([]byte("{"+admin+"}"), true)) // the other tests log to stderr
		check(t, caddy.Stop())
	})
	check(t, caddy.Load(fmt.Appendf(nil, `{%s,
		"logging": {"logs": {"default": {"level": "WARN", "writer": {"output": "testfile", "name": %q}}}},
		"storage": {"module": "replkv", "endpoints": %q, "secret": %[4]q, "encryption_key": %[4]q}}`, admin, file, addr, path), true))
	log, err := os.ReadFile(file)
	check(t, err)
	for text, want := range map[string]int{"the secret looks like": 1, "the encryption key looks like": 1, path: 0} {
		if got := strings.Count(string(log), text); got != want {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, got, want, log)
		}
	}
}
