package audit

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

func caller(name string, verified bool) context.Context {
	state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}}
	if verified {
		state.VerifiedChains = [][]*x509.Certificate{state.PeerCertificates}
	}
	return peer.NewContext(context.Background(), &peer.Peer{Addr: &net.TCPAddr{Port: 1}, AuthInfo: credentials.TLSInfo{State: state}})
}

func TestFloodHidesNoOtherCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := New(slog.New(slog.NewTextHandler(&out, nil)))
		ctx, stop := context.WithCancel(t.Context())
		go l.Run(ctx)
		for round := range 2 { // the first period ends by itself, and the second when the store stops
			for i := range 1000 {
				l.Record(caller(fmt.Sprint("stranger", i), false), Refused, "call refused")
				l.Record(caller("loud", true), Refused, "call refused")
				l.Record(caller("loud", true), Admin, "member removed")
			}
			l.Record(caller("quiet", true), Refused, "call refused", "keys", strings.Repeat("k", 1<<20))
			if time.Sleep(period / 2); round == 0 {
				time.Sleep(period)
			}
		}
		stop()
		synctest.Wait()
		for text, want := range map[string]int{"CN=stranger": 2 * perPeriod, "CN=quiet": 2, "member removed": 2000,
			`dropped=970 event="call refused" by="CN=loud" audit=refused`: 2, `dropped=970 event="call refused" by="various callers"`: 2, strings.Repeat("k", 400): 0} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("%d lines have %.80s, want %d", got, text, want)
			}
		}
	})
}

func TestBudgetsAreBounded(t *testing.T) {
	l := New(slog.New(slog.DiscardHandler))
	for i := range 10 * maxBudgets {
		l.Record(caller(fmt.Sprint(i), true), Refused, "call refused")
	}
	if len(l.used) > maxBudgets+1 {
		t.Errorf("%d budgets", len(l.used))
	}
}

func TestProbesAreNoRefusals(t *testing.T) {
	for err, logged := range map[error]bool{io.EOF: false, &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}: false,
		&net.OpError{Op: "remote error", Err: tls.AlertError(42)}: true, &tls.CertificateVerificationError{Err: io.ErrNoProgress}: true} {
		var out strings.Builder
		if New(slog.New(slog.NewTextHandler(&out, nil))).Handshake(&net.TCPAddr{}, err); (out.Len() > 0) != logged {
			t.Errorf("handshake error %v: log = %q, want logged = %v", err, &out, logged)
		}
	}
}
