package replkvtest

import (
	"errors"
	"syscall"
	"testing"

	"github.com/replkv/replkv"
)

func TestStoppedStoreRefusesConnections(t *testing.T) {
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := connect(t.Context(), db); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want a refused connection", err)
	}
}
