package memnet_test

import (
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/transport/memnet"
)

func TestMTU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		l, err := n.Listen("b:1")
		if err != nil {
			t.Fatal(err)
		}
		a, err := n.Dialer("a")(t.Context(), "b:1")
		if err != nil {
			t.Fatal(err)
		}
		b, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		n.MTU("a", "b", 5)
		for _, text := range []string{"small", "too large", "."} {
			if _, err := io.WriteString(a, text); err != nil {
				t.Fatal(err)
			}
		}
		a.Close()
		b.SetReadDeadline(time.Now().Add(time.Minute))
		if got, err := io.ReadAll(b); string(got) != "small" || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("with the limit: %q, %v", got, err)
		}
		if _, err := io.WriteString(b, "."); err != nil {
			t.Errorf("a write failed before the end of the stream had arrived: %v", err)
		}
		n.MTU("a", "b", 0)
		b.SetReadDeadline(time.Time{})
		if got, err := io.ReadAll(b); string(got) != "too large." || err != nil {
			t.Errorf("without the limit: %q, %v", got, err)
		}
	})
}
