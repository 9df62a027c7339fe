package replkvcaddy

import (
	"context"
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

// The test runs in a network of its own. The servers are at 127.0.0.1 to 127.0.0.3, and every name
// stands for the second.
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
		lifetime LIFETIME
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
		renewal_window_ratio RATIO
	}
	respond hello
}
`

// managedSite has a certificate that Caddy's maintenance renews.
const managedSite = `renewed.test {
	tls {
		import issuers
		renewal_window_ratio RATIO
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
		t.Fatalf("command %s failed: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// build runs the README's command with the modules of this checkout. It puts caddy and replkv into
// bin.
func build(t *testing.T, bin string) {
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
}

// listOneVersion returns a proxy that knows a version of this module. xcaddy asks for the newest
// one even if it is replaced, and the checkout is not published.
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
	t              *testing.T
	id, host, home string
	up             atomic.Bool // its loaded sites must be served
	stops, reloads atomic.Int64
}

func (s *server) dir() string { return filepath.Join(s.home, "caddy", "replkv") }

func (s *server) program(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env = s.home, append(os.Environ(), "HOME="+s.home, "XDG_DATA_HOME="+s.home, "XDG_CONFIG_HOME="+s.home, "DIR="+s.dir())
	return cmd
}

func (s *server) command(args ...string) *exec.Cmd { return s.program("caddy", args...) }

func (s *server) write(name, text string) {
	check(s.t, os.WriteFile(filepath.Join(s.home, name), []byte(text), 0o600))
}

// background starts a process that ends with the test.
func background(t *testing.T, cmd *exec.Cmd) *process.Process {
	p, err := process.Start(cmd)
	check(t, err)
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			text := p.Log.String()
			t.Logf("%s in %s:\n%s", cmd, cmd.Dir, text[max(0, len(text)-4000):])
		}
	})
	return p
}

func (s *server) start() {
	s.Process = background(s.t, s.command("run"))
	s.awaitLog("serving initial configuration")
	s.up.Store(true)
}

func (s *server) reload() {
	s.t.Helper()
	s.reloads.Add(1)
	mustRun(s.t, s.command("reload", "--force"))
}

func (s *server) kill() {
	s.up.Store(false)
	s.stops.Add(1)
	s.Kill()
}

func (s *server) stop() {
	s.up.Store(false)
	s.stops.Add(1)
	check(s.t, errors.Join(s.Signal(syscall.SIGTERM), s.Wait()))
}

func (s *server) awaitLog(text string) {
	s.t.Helper()
	await(s.t, s.host+" to log "+text, func() bool { return strings.Contains(s.Log.String(), text) })
}

// metrics returns those of Caddy's admin endpoint.
func (s *server) metrics() string {
	admin := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", s.home+"/admin") }}}
	response, err := admin.Get("http://127.0.0.1/metrics")
	check(s.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	check(s.t, err)
	return string(body)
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

// startHelpers gives the sites their address within the test's namespaces, and starts the server
// that allows each name.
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

// world has an authority and three servers that have not been started.
type world struct {
	t       *testing.T
	ca      *server
	servers []*server
	roots   *x509.CertPool
	local   *strings.Replacer // turns the README's addresses and paths into those of the test
	ratio   string            // of a certificate's lifetime that is left when it is due
	serials sync.Map          // by site
}

func newWorld(t *testing.T) *world {
	mustRun(t, exec.Command("ip", "link", "set", "lo", "up"))
	startHelpers(t)
	w := &world{t: t, ca: &server{t: t, host: authority, home: t.TempDir()}, roots: x509.NewCertPool(), ratio: "0.33"}
	w.startAuthority("12h")
	root, err := os.ReadFile(w.rootFile())
	check(t, err)
	w.roots.AppendCertsFromPEM(root)
	w.ca.write("secret", testSecret+"\n")
	w.local = strings.NewReplacer("10.0.0.", "127.0.0.", "/etc/caddy/replkv.secret", w.ca.home+"/secret")
	for i, id := range "abc" {
		w.servers = append(w.servers, &server{t: t, id: string(id), host: fmt.Sprint("127.0.0.", i+1), home: t.TempDir()})
	}
	return w
}

func (w *world) rootFile() string {
	return filepath.Join(w.ca.home, "caddy/pki/authorities/local/root.crt")
}

// startAuthority starts the authority anew, for certificates with a lifetime. The count of orders
// begins again.
func (w *world) startAuthority(lifetime string) {
	if w.ca.Process != nil {
		w.ca.stop()
	}
	w.ca.write("Caddyfile", strings.Replace(authorityConfig, "LIFETIME", lifetime, 1))
	w.ca.start()
	await(w.t, "the authority's certificate", func() bool {
		conn, err := tls.Dial("tcp", authority+":443", &tls.Config{InsecureSkipVerify: true})
		return err == nil && conn.Close() == nil
	})
}

func (w *world) wantOrders(want int) {
	w.t.Helper()
	orders := func() int { return strings.Count(w.ca.Log.String(), `/finalize"`) }
	if await(w.t, "the authority's log", func() bool { return orders() >= want }); orders() != want {
		w.t.Fatalf("%d orders, want %d", orders(), want)
	}
}

// block returns the first storage block after a heading of the README, for a server and with more
// lines.
func (w *world) block(heading string, s *server, more string) string {
	block := w.local.Replace(fromREADME(w.t, `(?s)`+heading+`\n.*?(storage replkv \{\n.*?\n\t\})`))
	return strings.Replace(block, "{\n", "{\nid "+s.id+"\n"+more+"\n", 1)
}

const threeServers, twoServers = "# Caddy with replkv", "## Two servers"

func (w *world) configure(s *server, storage, more string) {
	s.write("Caddyfile", strings.NewReplacer("STORAGE", storage, "HOST", s.host, "HOME", s.home, "ROOT", w.rootFile(), "RATIO", w.ratio).Replace(serverConfig+more))
}

// startCluster starts the three servers with the README's block and more lines.
func (w *world) startCluster(more string) {
	for _, s := range w.servers {
		w.configure(s, w.block(threeServers, s, more), "")
		mustRun(w.t, s.command("validate"))
		s.start()
	}
	w.healthy()
}

func (w *world) healthy() {
	w.t.Helper()
	await(w.t, "a healthy cluster", func() bool { return exec.Command("replkv", "check", "-e", "127.0.0.1:7000").Run() == nil })
}

// step runs the commands in a numbered step below a heading of the README.
func (w *world) step(heading string, number int, s *server) {
	w.t.Helper()
	text := fromREADME(w.t, fmt.Sprintf(`(?s)%s\n.*?\n%d\. ([^\n]*)`, heading, number))
	commands := regexp.MustCompile("`((?:caddy|replkv|kill|rm|mv) [^`]*)`").FindAllStringSubmatch(text, -1)
	if len(commands) == 0 {
		w.t.Fatalf("no command in %q", text)
	}
	for _, found := range commands {
		// The output goes to a file, because a process that stays would keep a pipe open.
		if err := s.program("sh", "-c", w.local.Replace(found[1])+" >>steps.log 2>&1").Run(); err != nil {
			log, _ := os.ReadFile(filepath.Join(s.home, "steps.log"))
			w.t.Fatalf("the README's command %q failed: %v\n%s", found[1], err, log)
		}
	}
}

// visit fails if a site has another certificate than at its first visit.
func (w *world) visit(s *server, name string) error {
	serial, err := s.get(w.roots, name)
	if err != nil {
		return err
	}
	if first, _ := w.serials.LoadOrStore(name, serial); first != serial {
		return fmt.Errorf("%s has two certificates", name)
	}
	return nil
}

func (w *world) visitAll(servers ...*server) {
	var wg sync.WaitGroup
	for i := range sites * len(servers) {
		wg.Go(func() {
			if err := w.visit(servers[i/sites], site(i)); err != nil {
				w.t.Error(err)
			}
		})
	}
	if wg.Wait(); w.t.Failed() {
		w.t.FailNow()
	}
}

// traffic requests the first n sites from the servers that are up, until stop is called. A request
// that fails or takes 20 s fails the test.
func (w *world) traffic(n int) (requests *atomic.Int64, stop func()) {
	requests = new(atomic.Int64)
	var stopping atomic.Bool
	var wg sync.WaitGroup
	for _, s := range w.servers {
		wg.Go(func() {
			var slowest time.Duration
			var dropped int64
			for i := 0; !stopping.Load(); i++ {
				if began := time.Now(); s.up.Load() {
					life := s.stops.Load()
					_, err := s.get(w.roots, site(i%n))
					// With any storage, the HTTP server that a reload replaces closes a connection
					// whose request it has not read yet.
					if (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) && dropped < s.reloads.Load() {
						dropped++
						_, err = s.get(w.roots, site(i%n))
					}
					if took := time.Since(began); s.up.Load() && s.stops.Load() == life {
						if slowest = max(slowest, took); err != nil || took > 20*time.Second {
							w.t.Errorf("a request to %s has taken %v: %v", s.host, took, err)
						}
						requests.Add(1)
					}
				}
				time.Sleep(30 * time.Millisecond)
			}
			w.t.Logf("the slowest request to %s took %v", s.host, slowest)
		})
	}
	stop = func() { stopping.Store(true); wg.Wait() }
	return requests, stop
}
