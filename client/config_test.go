package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver/manual"

	"github.com/replkv/replkv/internal/serve/service"
	"github.com/replkv/replkv/internal/testkit/kvtest"
	"github.com/replkv/replkv/internal/testkit/testcert"
	"github.com/replkv/replkv/kv"
)

func TestConfigIsChecked(t *testing.T) {
	one := []string{"h:1"}
	for name, cfg := range map[string]Config{
		"no endpoints":          {Insecure: true},
		"empty endpoint":        {Insecure: true, Endpoints: []string{"h:1", ""}},
		"bad target":            {Insecure: true, Endpoints: []string{"h:1", "dns://%zz/x"}},
		"no security":           {Endpoints: one},
		"two securities":        {Endpoints: one, Insecure: true, TLS: &tls.Config{}},
		"https without TLS":     {Endpoints: []string{"https://h:1"}, Insecure: true},
		"negative timeout":      {Endpoints: one, Insecure: true, RequestTimeout: -1},
		"negative WatchTimeout": {Endpoints: one, Insecure: true, WatchTimeout: -1},
	} {
		if c, err := Dial(cfg); c != nil || !errors.Is(err, kv.ErrInvalidConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}
	cfg := Config{Endpoints: one, Insecure: true}
	c, err := Dial(cfg)
	if err != nil || c.timeout != 10*time.Second || cfg.RequestTimeout != 0 {
		t.Fatalf("got %+v, %v", c, err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestTLSOverTCP(t *testing.T) {
	cert, roots := selfSigned(t, "store.example")
	srv := grpc.NewServer(grpc.Creds(credentials.NewServerTLSFromCert(&cert)))
	if err := service.Register(srv, kvtest.NewFake(), service.Options{}); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go srv.Serve(l)
	t.Cleanup(srv.Stop)
	for name, good := range map[string]bool{"store.example": true, "other.example": false} {
		c, err := Dial(Config{Endpoints: []string{l.Addr().String()}, TLS: &tls.Config{RootCAs: roots, ServerName: name}})
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Set(t.Context(), "k", nil)
		if good && err != nil || !good && (!errors.Is(err, kv.ErrNoLeader) || kv.OutcomeOf(err) != kv.OutcomeNotDone) {
			t.Errorf("%s: %v", name, err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

func selfSigned(t *testing.T, name string) (tls.Certificate, *x509.CertPool) {
	c := testcert.Issue(t, nil, x509.Certificate{DNSNames: []string{name}})
	return *c, testcert.Pool(c)
}

// TestLongestTimeout checks that adding to a huge RequestTimeout does not overflow.
func TestLongestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := one(t, Config{RequestTimeout: math.MaxInt64})
		if _, err := c.Set(context.Background(), "k", nil); err != nil {
			t.Errorf("Set: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, err := range c.Watch(ctx, kv.All()) {
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Watch: %v", err)
			}
		}
		if n := f.Calls("Watch"); n != 1 {
			t.Errorf("%d streams in a minute", n)
		}
	})
}

func TestEndpointsAreReadLikeAFlag(t *testing.T) {
	own := grpc.WithResolvers(manual.NewBuilderWithScheme("grpc"))
	for text, want := range map[string][]string{
		" b:7000\n":                {"b:7000"},
		"A:7000, b:7000":           {"A:7000", "b:7000"},
		`["a:7000", "[::1]:7000"]`: {"a:7000", "[::1]:7000"},
		"http://a:7000/":           {"a:7000"},
		" dns:///b:7000":           {"dns:///b:7000"},
		"grpcs://a:7000":           nil, // stays, like the rest
		"grpc://a:7000":            nil,
		"unix:/run/A b,c:1":        nil,
		"passthrough:///a:1,b:2":   nil,
		"xds:///Store":             nil,
		"store.example":            nil,
	} {
		if want == nil {
			want = []string{text}
		}
		cfg, err := Config{Endpoints: []string{text}, Insecure: true, DialOptions: []grpc.DialOption{own}}.withDefaults()
		if err != nil || !slices.Equal(cfg.Endpoints, want) {
			t.Errorf("%q gives %q and %v, want %q", text, cfg.Endpoints, err, want)
		}
	}
}
