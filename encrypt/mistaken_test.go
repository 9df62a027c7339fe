package encrypt_test

import (
	"log"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
)

func TestPlaceholderWorksWithAWarning(t *testing.T) {
	const text = "${THE_VARIABLE_THAT_NOBODY_HAS_EXPANDED}"
	var ofKey, ofMember, ofClient strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&ofKey)
	with(t, newKey, text, "plain")

	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	addr := l.Addr().String()
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir(), ID: "a", Peers: "a=" + addr, Listener: l, Secret: text, Logger: slog.New(slog.NewTextHandler(&ofMember, nil))})
	must(t, err)
	log.SetOutput(&ofClient)
	c, err := client.Dial(client.Config{Endpoints: []string{addr}, Secret: text})
	must(t, err)
	must(t, c.Close(), db.Close())
	for who, got := range map[string]string{"New": ofKey.String(), "Open": ofMember.String(), "Dial": ofClient.String()} {
		if strings.Count(got, "placeholder") != 1 || !strings.Contains(got, "OLD,NEW") || strings.Contains(got, "NOBODY") {
			t.Errorf("%s logs %q", who, got)
		}
	}
}
