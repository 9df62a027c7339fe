package replkvcaddy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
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

	"github.com/replkv/replkv/internal/testkit/process"
)

// The test runs in a network of its own. The servers are at 127.0.0.1 to 127.0.0.3, and every name stands for the second.
const authority, helpers, challenged = "127.0.0.9", "127.0.0.8", "127.0.0.2"

const authorityConfig = `{
	admin off
	default_bind 127.0.0.9
	skip_install_trust
}
127.0.0.9 {
	tls internal
	log
	acme_server {
		challenges http-01
	}
}`

// serverConfig has the README's block, and two issuers, of which the second is never needed.
const serverConfig = `{
	STORAGE
	admin unix/HOME/admin
	default_bind HOST
	renew_interval 1s
	on_demand_tls {
		ask http://127.0.0.8/
	}
}
(issuers) {
	issuer acme https://127.0.0.9/acme/local/directory {
		trusted_roots ROOT
	}
	issuer acme https://127.0.0.9/acme/other/directory {
		trusted_roots ROOT
	}
}
https:// {
	tls {
		import issuers
		on_demand
	}
	respond hello
}
`

// renewedSite is renewed about 10 s after each order: a certificate lasts 12 hours, and begins a minute in the past.
const renewedSite = `renewed.test {
	tls {
		import issuers
		renewal_window_ratio 0.9984
	}
	respond hello
}`

// fromREADME returns the first group of a pattern.
func fromREADME(t *testing.T, pattern string) string {
	text, err := os.ReadFile("README.md")
	check(t, err)
	found := regexp.MustCompile(pattern).FindSubmatch(text)
	if found == nil {
		t.Fatalf("README.md lacks %s", pattern)
	}
	return string(found[1])
}

func mustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// build runs the README's command with the modules of this checkout. It returns a directory with caddy and replkv.
func build(t *testing.T) string {
	bin := t.TempDir()
	root, err := filepath.Abs("../..")
	check(t, err)
	args := append([]string{"run", "github.com/caddyserver/xcaddy/cmd/xcaddy@v0.4.5"}, strings.Fields(fromREADME(t, `(?m)^xcaddy (build .*)$`))...)
	args[len(args)-1] += "=" + root + "/contrib/caddy"
	for _, dir := range []string{"", "/offsite", "/contrib/certmagic"} {
		args = append(args, "--replace", "github.com/replkv/replkv"+dir+"="+root+dir)
	}
	version := mustRun(t, exec.Command("go", "list", "-m", "-f", "{{.Version}}", "github.com/caddyserver/caddy/v2"))
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env = bin, append(os.Environ(), "CADDY_VERSION="+strings.TrimSpace(version),
		"GOPROXY="+listOneVersion(t)+","+strings.TrimSpace(mustRun(t, exec.Command("go", "env", "GOPROXY"))))
	mustRun(t, cmd)
	mustRun(t, exec.Command("go", "-C", root+"/cmd/replkv", "build", "-o", bin, "."))
	return bin
}

// listOneVersion returns a proxy that knows a version of this module. xcaddy asks for the newest one even if it is replaced, and the checkout is not published.
func listOneVersion(t *testing.T) string {
	proxy := t.TempDir()
	dir := filepath.Join(proxy, "github.com/replkv/replkv/contrib/caddy/@v")
	check(t, os.MkdirAll(dir, 0o755))
	check(t, errors.Join(os.WriteFile(dir+"/list", []byte("v0.0.1\n"), 0o644), os.WriteFile(dir+"/v0.0.1.info", []byte(`{"Version": "v0.0.1"}`), 0o644)))
	return "file://" + proxy
}

// server is a Caddy with a home of its own.
type server struct {
	*process.Process
	t          *testing.T
	host, home string
	up         atomic.Bool
}

func (s *server) command(args ...string) *exec.Cmd {
	cmd := exec.Command("caddy", args...)
	cmd.Dir, cmd.Env = s.home, append(os.Environ(), "HOME="+s.home, "XDG_DATA_HOME="+s.home, "XDG_CONFIG_HOME="+s.home)
	return cmd
}

func (s *server) configure(text string) {
	check(s.t, os.WriteFile(filepath.Join(s.home, "Caddyfile"), []byte(text), 0o600))
}

func (s *server) start() {
	p, err := process.Start(s.command("run"))
	check(s.t, err)
	s.Process = p
	s.t.Cleanup(func() {
		if p.Kill(); s.t.Failed() {
			text := p.Log.String()
			s.t.Logf("%s:\n%s", s.host, text[max(0, len(text)-4000):])
		}
	})
	await(s.t, s.host+" to start", func() bool { return strings.Contains(p.Log.String(), "serving initial configuration") })
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(90 * time.Second); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// get requests a site on a new connection, and returns the serial number of its certificate.
func (s *server) get(roots *x509.CertPool, name string) (string, error) {
	browser := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: name}}}
	request, _ := http.NewRequest("GET", "https://"+s.host, nil)
	request.Host = name
	response, err := browser.Do(request)
	if err != nil {
		return "", fmt.Errorf("%s at %s: %w", name, s.host, err)
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); string(body) != "hello" {
		return "", fmt.Errorf("%s at %s: %s %q", name, s.host, response.Status, body)
	}
	return response.TLS.PeerCertificates[0].SerialNumber.String(), nil
}

const sites = 20

func site(i int) string { return fmt.Sprintf("site%d.test", i%sites) }

// startHelpers gives the sites their address within the test's namespaces, and starts the server that allows each name.
func startHelpers(t *testing.T) {
	hosts, file := challenged+" renewed.test\n", filepath.Join(t.TempDir(), "hosts")
	for i := range sites {
		hosts += challenged + " " + site(i) + "\n"
	}
	check(t, os.WriteFile(file, []byte(hosts), 0o644))
	check(t, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	check(t, syscall.Mount(file, "/etc/hosts", "", syscall.MS_BIND, ""))
	web, err := net.Listen("tcp", helpers+":80")
	check(t, err)
	t.Cleanup(func() { web.Close() })
	go http.Serve(web, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
}

func TestThreeServers(t *testing.T) {
	const inside = "REPLKV_CADDY_INSIDE"
	switch {
	case os.Getenv("REPLKV_CADDY") == "":
		t.Skip("set REPLKV_CADDY=1 to build and run Caddy")
	case os.Getenv(inside) == "":
		process.RunInOwnNetwork(t, func() []string {
			return []string{inside + "=1", "PATH=" + build(t) + ":" + os.Getenv("PATH"), "REPLKV_SECRET=" + testSecret, "NO_PROXY=*"}
		})
		return
	}
	mustRun(t, exec.Command("ip", "link", "set", "lo", "up"))
	startHelpers(t)
	ca := &server{t: t, host: authority, home: t.TempDir()}
	ca.configure(authorityConfig)
	ca.start()
	rootFile := filepath.Join(ca.home, "caddy/pki/authorities/local/root.crt")
	root, err := os.ReadFile(rootFile)
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	orders := func() int { return strings.Count(ca.Log.String(), `/finalize"`) }

	var servers []*server
	configure := func(s *server, id, more string) {
		block := strings.ReplaceAll(fromREADME(t, `(?s)(storage replkv \{\n.*?\n\t\})`), "10.0.0.", "127.0.0.")
		block = strings.Replace(block, "{\n", "{\n\t\tid "+id+"\n", 1)
		s.configure(strings.NewReplacer("STORAGE", block, "HOST", s.host, "HOME", s.home, "ROOT", rootFile).Replace(serverConfig + more))
	}
	for i, id := range "abc" {
		s := &server{t: t, host: fmt.Sprint("127.0.0.", i+1), home: t.TempDir()}
		configure(s, string(id), "")
		mustRun(t, s.command("validate"))
		s.start()
		s.up.Store(true)
		servers = append(servers, s)
	}
	a, b, c := servers[0], servers[1], servers[2]
	healthy := func() {
		await(t, "a healthy cluster", func() bool { return exec.Command("replkv", "check", "-e", "127.0.0.1:7000").Run() == nil })
	}
	healthy()

	t.Log("first handshakes, on all servers at once")
	var serials sync.Map
	visit := func(s *server, name string) error {
		serial, err := s.get(roots, name)
		if err != nil {
			return err
		}
		if first, _ := serials.LoadOrStore(name, serial); first != serial {
			return fmt.Errorf("%s has two certificates", name)
		}
		return nil
	}
	visitAll := func(servers ...*server) {
		var wg sync.WaitGroup
		for i := range sites * len(servers) {
			wg.Go(func() {
				if err := visit(servers[i/sites], site(i)); err != nil {
					t.Error(err)
				}
			})
		}
		if wg.Wait(); t.Failed() {
			t.FailNow()
		}
	}
	visitAll(servers...)
	const obtained = "certificate obtained successfully"
	byOthers := strings.Count(a.Log.String()+c.Log.String(), obtained)
	await(t, "the authority's log", func() bool { return orders() >= sites })
	if t.Logf("%d orders, of which %d were begun by a server that did not get the challenge", orders(), byOthers); orders() != sites || byOthers == 0 {
		t.FailNow()
	}

	var requests atomic.Int64
	var stopping atomic.Bool
	var traffic sync.WaitGroup
	traffic.Go(func() {
		for i := 0; !stopping.Load(); i++ {
			if s := servers[i%3]; s.up.Load() {
				if err := visit(s, site(i)); err != nil && s.up.Load() {
					t.Error(err)
				}
				requests.Add(1)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	stopTraffic := func() { stopping.Store(true); traffic.Wait() }
	defer stopTraffic()

	t.Log("commands beside a running server, and a reload")
	mustRun(t, a.command("validate"))
	mustRun(t, a.command("storage", "export", "-c", "Caddyfile", "-o", "all.tar"))
	mustRun(t, a.command("storage", "import", "-c", "Caddyfile", "-i", "all.tar"))
	if n := strings.Count(mustRun(t, exec.Command("tar", "tf", a.home+"/all.tar")), ".test.crt\n"); n != sites {
		t.Errorf("the export has %d certificates", n)
	}
	for i, s := range servers {
		configure(s, string(rune('a'+i)), renewedSite)
		mustRun(t, s.command("reload"))
		if n := strings.Count(s.Log.String(), `"store opened"`); n != 1 {
			t.Errorf("%s has opened its store %d times", s.host, n)
		}
	}

	t.Log("a killed server, and a renewal without it")
	renewed := func(s *server, old string) (serial string) {
		await(t, "a new certificate at "+s.host, func() bool {
			serial, _ = s.get(roots, "renewed.test")
			return serial != "" && serial != old
		})
		return serial
	}
	first := renewed(a, "")
	c.up.Store(false)
	c.Kill()
	renewed(a, first)
	renewed(b, first)

	t.Log("a lost disk")
	check(t, os.RemoveAll(filepath.Join(c.home, "caddy")))
	c.start()
	c.up.Store(true)
	visitAll(c)
	healthy()

	t.Log("a start of one server alone")
	stopTraffic()
	for _, s := range servers {
		check(t, errors.Join(s.Signal(syscall.SIGTERM), s.Wait()))
		if !strings.Contains(s.Log.String(), `"store closed"`) {
			t.Errorf("%s has not shut its member down", s.host)
		}
	}
	began := time.Now()
	c.start()
	visitAll(c)
	if _, err := c.get(roots, "renewed.test"); err != nil {
		t.Error(err)
	}
	t.Logf("%d requests meanwhile; alone, a server started and served all sites in %v", requests.Load(), time.Since(began))
	check(t, errors.Join(c.Signal(syscall.SIGTERM), c.Wait()))
}
