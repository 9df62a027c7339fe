//go:build full && linux

package hostile

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// commandFiles is how many descriptors a command may open.
const commandFiles = 1536

// Connections that are left open, on all ports of a command at once, must leave space for the store,
// its clients and its probes.
func TestEveryPortOfReplkv(t *testing.T) {
	a, text := reserve(t, 3), secret.Generate()
	t.Setenv("REPLKV_SECRET", text)
	p := runCommand(t, "cmd/replkv", ".", "serve", "--dir", t.TempDir(), "--addr", a[0], "--metrics", a[1], "--status-page", a[2])
	floodEveryPort(t, p, a, func(ctx context.Context) []error {
		db, err := client.Dial(client.Config{Endpoints: a[:1], Secret: text})
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		_, err = db.Set(ctx, "k", nil)
		return []error{err, fetch(ctx, a[1]+"/readyz", ""), fetch(ctx, a[1]+"/metrics", ""), fetch(ctx, a[2], "")}
	})
}

func TestEveryPortOfReplkvEtcd(t *testing.T) {
	a := reserve(t, 5)
	p := runCommand(t, "etcd", "./cmd/replkv-etcd", "--data-dir", t.TempDir(), "--listen-client-urls", "http://"+a[0], "--advertise-client-urls", "http://"+a[0],
		"--listen-client-http-urls", "http://"+a[1], "--listen-metrics-urls", "http://"+a[2], "--status-page", a[3],
		"--listen-peer-urls", "http://"+a[4], "--initial-advertise-peer-urls", "http://"+a[4])
	floodEveryPort(t, p, a, func(ctx context.Context) []error {
		db, err := client.Dial(client.Config{Endpoints: a[:1], Insecure: true})
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		_, err = db.Members(ctx)
		return []error{err, fetch(ctx, a[1]+"/v3/kv/put", `{"key": "aw=="}`), fetch(ctx, a[2]+"/health", ""), fetch(ctx, a[3], ""), fetch(ctx, a[4]+"/version", "")}
	})
}

func reserve(t *testing.T, n int) (addrs []string) {
	sweep.Alone(t, "measures how long other clients wait")
	for range n {
		addr, err := process.ReserveAddr()
		if err != nil {
			t.Fatal(err)
		}
		addrs = append(addrs, addr)
	}
	return addrs
}

// runCommand builds a command, and starts it with commandFiles descriptors.
func runCommand(t *testing.T, module, pkg string, args ...string) *process.Process {
	program := filepath.Join(t.TempDir(), "program")
	if out, err := exec.Command("go", "-C", filepath.Join("../..", module), "build", "-ldflags=-s -w", "-o", program, pkg).CombinedOutput(); err != nil {
		t.Fatalf("building %s in %s failed: %v\n%s", pkg, module, err, out)
	}
	p, err := process.Start(exec.Command("sh", append([]string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, commandFiles), program}, args...)...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// fetch makes a request on a new connection. It posts the body, if there is one.
func fetch(ctx context.Context, url, body string) error {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return fmt.Errorf("%s: %w", url, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}

// floodEveryPort opens more connections to each port than the process has descriptors, in several
// manners. Then use must succeed.
func floodEveryPort(t *testing.T, p *process.Process, addrs []string, use func(context.Context) []error) {
	// It allows for the time that the command needs to accept the flood, which is far less than its
	// timeouts for idle connections.
	works := func(when string, timeout time.Duration) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		for {
			failed := slices.DeleteFunc(use(ctx), func(err error) bool { return err == nil })
			if len(failed) == 0 {
				return
			}
			if time.Sleep(100 * time.Millisecond); ctx.Err() != nil {
				t.Fatalf("%s: ordinary requests still fail after %v: %v\n%s", when, timeout, failed, &p.Log)
			}
		}
	}
	works("at the start", time.Minute)
	if _, ports := descriptors(t, p); ports != len(addrs) {
		t.Fatalf("the command listens on %d ports, but the test knows %d", ports, len(addrs))
	}
	for manner, sent := range map[string]string{
		"silent":             "",
		"idle after HTTP":    "HEAD /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n",
		"unfinished headers": "GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\nX: ",
		"unfinished body":    "POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1000\r\n\r\n{",
		"idle after HTTP/2":  "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00",
		"unfinished TLS":     "\x16\x03\x01\x20\x00\x01",
	} {
		var conns []net.Conn
		for i := range len(addrs) * (commandFiles + 64) {
			conn, err := net.DialTimeout("tcp", addrs[i%len(addrs)], 10*time.Second)
			if err != nil {
				t.Fatalf("%s: cannot open connection %d of the flood: %v", manner, i, err)
			}
			io.WriteString(conn, sent)
			conns = append(conns, conn)
		}
		works(manner, 20*time.Second)
		if open, _ := descriptors(t, p); open > commandFiles*7/8 || strings.Contains(p.Log.String(), "too many open files") {
			t.Errorf("%s: %d of %d descriptors are in use\n%s", manner, open, commandFiles, &p.Log)
		}
		for _, conn := range conns {
			conn.(*net.TCPConn).SetLinger(0) // keeps the ports of this machine out of TIME_WAIT
			conn.Close()
		}
	}
}

// descriptors counts those of a process, and the ports on which it listens.
func descriptors(t *testing.T, p *process.Process) (open, ports int) {
	dir := "/proc/" + strconv.Itoa(p.Pid())
	entries, err := os.ReadDir(dir + "/fd")
	if err != nil {
		t.Fatal(err)
	}
	own := map[string]bool{}
	for _, e := range entries {
		target, _ := os.Readlink(filepath.Join(dir, "fd", e.Name()))
		own[target] = true
	}
	for _, table := range []string{"/net/tcp", "/net/tcp6"} {
		text, _ := os.ReadFile(dir + table)
		for line := range strings.Lines(string(text)) {
			const state, inode, listening = 3, 9, "0A"
			if f := strings.Fields(line); len(f) > inode && f[state] == listening && own["socket:["+f[inode]+"]"] {
				ports++
			}
		}
	}
	return len(entries), ports
}
