package memory

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
)

const stalledClients, largeKeys, largeValue = 1200, 200, 1_000_000

// httpsMember is a member in 256 MiB with more data than its cache holds.
type httpsMember struct {
	*container
	addr   string
	tls    *tls.Config
	client *http.Client
	large  []byte
}

func startHTTPS(t *testing.T) *httpsMember {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	peer, err := process.ReserveAddr()
	must(err)
	m := &httpsMember{large: make([]byte, largeValue)}
	rand.Read(m.large)
	m.addr, err = process.ReserveAddr()
	must(err)
	shared := secret.Generate()
	authorities, err := secret.Parse(shared)
	must(err)
	files, err := authorities.IssuePEM(secret.Rights{Name: "all", Write: []string{""}, Expires: time.Now().Add(time.Hour)})
	must(err)
	cert, err := tls.X509KeyPair(files.Certificate, files.Key)
	must(err)
	m.tls = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}}
	m.tls.RootCAs.AppendCertsFromPEM(files.Authorities)
	m.client = &http.Client{Transport: &http.Transport{TLSClientConfig: m.tls}}
	m.container = start(t, 256*mib, t.TempDir(), "MEMBER_ID=a", "MEMBER_PEERS=a="+peer, "REPLKV_SECRET="+shared, "MEMBER_HTTPS="+m.addr)
	m.ask("set 0 100000 1000 0")
	for i := range largeKeys {
		m.roundTrip(fmt.Sprint("large/", i), m.large)
	}
	m.client.CloseIdleConnections() // the member may close the quietest connection just as it is used again
	return m
}

// roundTrip writes and reads a key, and returns how long that has taken.
func (m *httpsMember) roundTrip(key string, value []byte) time.Duration {
	began := time.Now()
	m.call(http.MethodPut, key, value)
	if got := m.call(http.MethodGet, key, nil); !bytes.Equal(got, value) {
		m.t.Errorf("%s has %d other bytes", key, len(got))
	}
	return time.Since(began)
}

func (m *httpsMember) call(method, key string, body []byte) []byte {
	req, _ := http.NewRequest(method, "https://"+m.addr+"/v1/keys/"+key, bytes.NewReader(body))
	res, err := m.client.Do(req)
	if err != nil {
		m.t.Errorf("%s %s: %v", method, key, err)
		return nil
	}
	defer res.Body.Close()
	got, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		m.t.Errorf("%s %s: %s, %v: %.200s", method, key, res.Status, err, got)
	}
	return got
}

// stall opens many connections, and sends a request on each. If together is set, it sends none before all are open.
func (m *httpsMember) stall(together bool, request func(i int) []byte) {
	var senders sync.WaitGroup
	m.t.Cleanup(senders.Wait)
	open := make(chan struct{})
	defer close(open)
	for i := range stalledClients {
		c, err := tls.Dial("tcp", m.addr, m.tls)
		if err != nil {
			m.t.Fatal(err)
		}
		m.t.Cleanup(func() { c.NetConn().Close() })
		senders.Go(func() {
			if together {
				<-open
			}
			c.Write(request(i)) // the member may have closed the connection
		})
	}
}

// Many clients begin to transfer a large value, and then stall.
func TestStalledClientsOfHTTP(t *testing.T) {
	get := func(path string) func(int) []byte {
		return func(i int) []byte {
			return fmt.Appendf(nil, "GET /v1/keys%s%d HTTP/1.1\r\nHost: a\r\n\r\n", path, i%largeKeys)
		}
	}
	put := func(head string) func(int) []byte {
		raw := fmt.Appendf(nil, "PUT /v1/keys/up HTTP/1.1\r\nHost: a\r\n"+head+"%s", largeValue, make([]byte, largeValue-1))
		return func(int) []byte { return raw }
	}
	for name, request := range map[string]func(int) []byte{
		"readers":         get("/large/"),
		"lists":           get("?prefix=large/"),
		"writers":         put("Content-Length: %d\r\n\r\n"),
		"chunked writers": put("Transfer-Encoding: chunked\r\n\r\n%x\r\n"),
	} {
		for order, together := range map[string]bool{"one by one": false, "together": true} {
			t.Run(name+" "+order, func(t *testing.T) {
				m := startHTTPS(t)
				fits(t, "the start", m.container)
				m.stall(together, request)
				var small, large time.Duration
				for began := time.Now(); time.Since(began) < 6*time.Second; time.Sleep(10 * time.Millisecond) { // three rounds of stalled clients
					small = max(small, m.roundTrip("small", []byte("value")))
					if time.Since(began) > 2*time.Second { // a large request that arrives among the others shares their fate
						large = max(large, m.roundTrip("other", m.large))
					}
				}
				t.Logf("another client's slowest write and read took %v, and %v with a large value", small, large)
				fits(t, "the flood", m.container)
			})
		}
	}
}
