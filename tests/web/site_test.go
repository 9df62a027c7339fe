package web

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/replkvtest"
	"github.com/replkv/replkv/transport/memnet"
)

// port is a listener in memory. The deadlines of gRPC's bufconn can fire after net/http has withdrawn them.
type port struct {
	net.Listener
	network *memnet.Network
}

const portAddr = "member:80"

func newPort(t *testing.T) *port {
	network := memnet.New()
	l, err := network.Listen(portAddr)
	if err != nil {
		t.Fatal(err)
	}
	return &port{l, network}
}

// site is a cluster with a secret, whose first member serves HTTPS.
type site struct {
	*testing.T
	*replkvtest.Cluster
	*caller // may write all keys
	db      *replkv.DB
	secret  string
	refused string // the file of refused credentials

	mu  sync.Mutex
	log strings.Builder
}

func withSite(t *testing.T, members int, test func(*site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(awaitLingering)
		s := &site{T: t, secret: secret.Generate(), refused: filepath.Join(t.TempDir(), "refused")}
		s.must(os.WriteFile(s.refused, nil, 0o600))
		s.Cluster = replkvtest.NewCluster(t, members, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) {
			cfg.InsecurePeers = false
			cfg.Secret = s.secret
			cfg.RefusedCredentials = s.refused
			cfg.Logger = slog.New(slog.NewTextHandler(s, nil))
		}))
		s.db = s.DB(0)
		l := newPort(t)
		go func() {
			if err := s.db.ServeHTTPS(l); err != nil {
				t.Error(err)
			}
		}()
		t.Cleanup(func() { s.Stop(0) })
		s.caller = newCaller(t, l, s.credential("all", ""))
		test(s)
	})
}

// awaitLingering outlasts the pause with which net/http closes a connection that has an unread body.
func awaitLingering() { time.Sleep(time.Second) }

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

// logged counts the lines of the log that match a pattern.
func (s *site) logged(pattern string) int {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(regexp.MustCompile(pattern).FindAllString(s.log.String(), -1))
}

// credential may write the keys with a prefix for an hour.
func (s *site) credential(name, prefix string) *tls.Config {
	authorities, err := secret.Parse(s.secret)
	s.must(err)
	files, err := authorities.IssuePEM(secret.Rights{Name: name, Write: []string{prefix}, Expires: time.Now().Add(time.Hour)})
	s.must(err)
	cert, err := tls.X509KeyPair(files.Certificate, files.Key)
	s.must(err)
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}, ServerName: "store.example"}
	cfg.RootCAs.AppendCertsFromPEM(files.Authorities)
	return cfg
}

func (s *site) set(key, value string) replkv.Revision {
	s.Helper()
	rev, err := s.db.Set(s.Context(), key, []byte(value))
	s.must(err)
	return rev
}

// caller is a client of HTTP.
type caller struct {
	t      *testing.T
	port   *port
	tls    *tls.Config // nil for plain HTTP
	client *http.Client
}

func newCaller(t *testing.T, port *port, cfg *tls.Config) *caller {
	c := &caller{t: t, port: port, tls: cfg}
	c.client = &http.Client{Transport: &http.Transport{DialContext: c.dial, ExpectContinueTimeout: time.Minute}}
	t.Cleanup(c.client.CloseIdleConnections)
	return c
}

func (c *caller) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	raw, err := c.port.network.Dialer("client")(ctx, portAddr)
	if err != nil || c.tls == nil {
		return raw, err
	}
	return tls.Client(raw, c.tls), nil
}

// answer has status 0 if there was none. Its body is then the error.
type answer struct {
	status int
	header http.Header
	body   string
}

// send sends a request such as "GET /v1/keys". headers are pairs of names and values.
func (c *caller) send(line string, body io.Reader, headers ...string) answer {
	method, path, _ := strings.Cut(line, " ")
	req, err := http.NewRequestWithContext(c.t.Context(), method, "http://localhost"+path, body)
	if err != nil {
		return answer{body: err.Error()}
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Add(headers[i], headers[i+1])
	}
	res, err := c.client.Do(req)
	if err != nil {
		return answer{body: err.Error()}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return answer{body: err.Error()}
	}
	for name, want := range map[string]string{"X-Content-Type-Options": "nosniff", "Cross-Origin-Resource-Policy": "same-origin", "Cache-Control": "no-store", "Access-Control-Allow-Origin": ""} {
		if got := res.Header.Get(name); got != want {
			c.t.Errorf("%.100s: %s is %q", line, name, got)
		}
	}
	return answer{res.StatusCode, res.Header, string(text)}
}

// want checks the status of a request, and that its answer contains a text.
func (c *caller) want(status int, text, line, body string, headers ...string) answer {
	c.t.Helper()
	got := c.send(line, strings.NewReader(body), headers...)
	if got.status != status || !strings.Contains(got.body, text) {
		c.t.Errorf("%.100s: got %d %.300q, want %d with %.100q", line, got.status, got.body, status, text)
	}
	return got
}

// later sends a request, and returns once the member has nothing left to do for it.
func (c *caller) later(line string) <-chan answer {
	done := make(chan answer, 1)
	go func() { done <- c.send(line, nil) }()
	time.Sleep(time.Second)
	return done
}

type page struct {
	Revision replkv.Revision
	Items    []struct{ Key, Value string }
	Next     string
}

func (c *caller) list(query string) (p page) {
	c.t.Helper()
	if err := json.Unmarshal([]byte(c.want(200, "", "GET /v1/keys"+query, "").body), &p); err != nil {
		c.t.Fatal(err)
	}
	return p
}

// chunked hides the length of a body.
func chunked(body string) io.Reader { return io.MultiReader(strings.NewReader(body)) }
