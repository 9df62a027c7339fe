//go:build full && unix

package proxies

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
)

// nginxFrame surrounds a configuration of docs/http.md. It takes a directory and that configuration.
const nginxFrame = `daemon off; master_process off; pid %[1]s/pid; error_log stderr crit;
events {}
http {
	access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/p; fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/s;
%[2]s
}
`

// authentication is what the page tells its reader to add. It refuses one user.
const authentication = `auth_request /auth; location = /auth { if ($http_user = refused) { return 401; } return 204; } `

// TestHTTPPage runs the configurations of docs/http.md, on other addresses.
func TestHTTPPage(t *testing.T) {
	if os.Getenv("REPLKV_PROXIES") == "" {
		t.Skip("set REPLKV_PROXIES=1; it needs nginx")
	}
	program := filepath.Join(t.TempDir(), "replkv")
	if out, err := exec.Command("go", "-C", "../../cmd/replkv", "build", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("building the command failed: %v: %s", err, out)
	}
	page, err := os.ReadFile("../../docs/http.md")
	check(t, err)
	blocks := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 3 {
		t.Fatalf("the page has %d blocks for nginx, want 3", len(blocks))
	}
	plain := blocks[0][1]
	prefixed := regexp.MustCompile(`(?s)location / \{.*?\}`).ReplaceAllLiteralString(plain, blocks[1][1])
	withTLS := strings.NewReplacer("proxy_pass http:", blocks[2][1]+"proxy_pass https:")
	for name, c := range map[string]struct{ config, prefix string }{
		"plain":            {plain, ""},
		"prefix":           {prefixed, "/store"},
		"HTTPS":            {withTLS.Replace(plain), ""},
		"HTTPS and prefix": {withTLS.Replace(prefixed), "/store"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startSite(t, program, c.config, c.prefix)
			s.storesOddKeys()
			s.keepsItsGuards()
			s.repeatsNoWrite()
		})
	}
}

// site is a cluster behind nginx.
type site struct {
	t       *testing.T
	members []*process.Member
	direct  *client.Client
	keys    string // the URL at nginx
	command func(args ...string) *exec.Cmd
}

func startSite(t *testing.T, program, config, prefix string) *site {
	dir := t.TempDir()
	c, err := process.NewCluster(dir, "1", "2", "3")
	check(t, err)
	c.EndWith(t)
	cfg := client.Config{Endpoints: c.Addrs(), Insecure: true, RequestTimeout: timeout}
	if strings.Contains(config, "https:") {
		cfg.Insecure = false
		cfg.Secret = secret.Generate()
	}
	s := &site{t: t, members: c.Members}
	s.command = func(args ...string) *exec.Cmd {
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "REPLKV_SECRET="+cfg.Secret, "REPLKV_ENDPOINTS="+strings.Join(c.Addrs(), ","))
		return cmd
	}
	var servers string
	for _, m := range c.Members {
		addr, err := process.ReserveAddr()
		check(t, err)
		servers += "server " + addr + ";\n"
		check(t, m.Start(s.command("serve", "--id", m.ID, "--dir", m.Dir, "--peers", c.Table(nil), "--http", addr)))
	}
	for _, m := range c.Members {
		check(t, m.Await("is ready", timeout))
	}
	if cfg.Secret != "" {
		check(t, s.command("secret", "issue", "shop", "--write", "shop/", "--pem", "shop").Run())
	}
	s.direct, err = client.Dial(cfg)
	check(t, err)
	t.Cleanup(func() { s.direct.Close() })

	front, err := process.NewCluster(dir, "nginx")
	check(t, err)
	front.EndWith(t)
	nginx := front.Members[0]
	config = strings.NewReplacer("server 127.0.0.1:8080;", servers, "127.0.0.1:8000", nginx.Addr).Replace(config)
	config = strings.Replace(config, "listen ", authentication+"listen ", 1)
	file := filepath.Join(dir, "config")
	check(t, os.WriteFile(file, fmt.Appendf(nil, nginxFrame, dir, config), 0o600))
	check(t, nginx.Start(exec.Command("nginx", "-e", "stderr", "-c", file)))
	s.keys = "http://" + nginx.Addr + prefix + "/v1/keys"
	await(t, "nginx", func() bool {
		status, _ := s.send(http.MethodGet, "?prefix=shop/", "")
		return status == http.StatusOK
	})
	return s
}

// send returns the status 0 if there is no answer. edits change the request.
func (s *site) send(method, rest, body string, edits ...func(*http.Request)) (status int, answer string) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.keys+rest, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	for _, edit := range edits {
		edit(req)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(text)
}

func (s *site) storesOddKeys() {
	t := s.t
	names := []string{"a b+c%", "https://example.com/", "a..b/..c", "./x", "?a=b&c#d", "%2F", "$1;\r\nü\xff", strings.Repeat("k", 3000)}
	for _, name := range names {
		key := "shop/" + name
		path := "/" + url.PathEscape(key)
		if status, answer := s.send(http.MethodPut, path+"?if-revision=0", key); status != http.StatusOK {
			t.Errorf("writing %.40q: %d %s", key, status, answer)
		}
		if item, err := s.direct.Get(t.Context(), key); err != nil || string(item.Value) != key {
			t.Errorf("%.40q has the value %.40q: %v", key, item.Value, err)
		}
		if _, answer := s.send(http.MethodGet, path, ""); answer != key {
			t.Errorf("reading %.40q: %.100s", key, answer)
		}
		if status, _ := s.send(http.MethodPut, path+"?if-revision=0", ""); status != http.StatusConflict {
			t.Errorf("the condition on %.40q is lost: %d", key, status)
		}
		if _, answer := s.send(http.MethodGet, "?prefix="+url.QueryEscape(key), ""); strings.Count(answer, `"revision"`) != 2 {
			t.Errorf("listing %.40q: %.100s", key, answer)
		}
	}
	for _, key := range []string{"shop/\x00", "shop/ann/../bob", "../../auth", "shop/.."} {
		if status, _ := s.send(http.MethodPut, "/"+url.PathEscape(key), ""); status != http.StatusBadRequest {
			t.Errorf("writing %q: %d", key, status)
		}
	}
	if n, err := s.direct.Count(t.Context(), kv.All()); err != nil || n != int64(len(names)) {
		t.Errorf("the store has %d keys, want %d: %v", n, len(names), err)
	}
}

func (s *site) keepsItsGuards() {
	for want, edit := range map[int]func(*http.Request){
		http.StatusUnauthorized: func(r *http.Request) { r.Header.Set("User", "refused") },
		http.StatusForbidden:    func(r *http.Request) { r.Host = "other.example" },
	} {
		if status, _ := s.send(http.MethodGet, "?prefix=shop/", "", edit); status != want {
			s.t.Errorf("a list has got %d, want %d", status, want)
		}
	}
}

// repeatsNoWrite kills the leader while callers create new keys. Only a repeated write can get 409.
func (s *site) repeatsNoWrite() {
	t := s.t
	check(t, s.command("member", "lead", "1").Run())
	var written atomic.Int64
	var stopped atomic.Bool
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stopped.Store(true)
	for caller := range 32 {
		callers.Go(func() {
			for i := 0; !stopped.Load(); i++ {
				switch status, answer := s.send(http.MethodPut, fmt.Sprintf("/shop/new-%d-%d?if-revision=0", caller, i), "v"); {
				case status == http.StatusOK:
					written.Add(1)
				case status < http.StatusInternalServerError:
					t.Errorf("a new key has got %d %s", status, answer)
					return
				default:
					time.Sleep(20 * time.Millisecond)
				}
			}
		})
	}
	awaitWrites := func() {
		from := written.Load()
		await(t, "writes", func() bool { return written.Load() > from+300 || t.Failed() })
	}
	awaitWrites()
	for _, follower := range s.members[1:] {
		check(t, follower.Signal(syscall.SIGSTOP))
	}
	time.Sleep(100 * time.Millisecond) // the leader sends writes that it cannot answer, and that will outlive it
	check(t, s.members[0].Signal(syscall.SIGKILL))
	for _, follower := range s.members[1:] {
		check(t, follower.Signal(syscall.SIGCONT))
	}
	awaitWrites()
}
