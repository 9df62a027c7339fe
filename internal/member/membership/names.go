package membership

import (
	"context"

	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/rpc/peerlist"
)

// Names looks up the replicas of an application.
type Names interface {
	// LookUp returns the addresses that host:port resolves to.
	LookUp(ctx context.Context, addr string) ([]string, error)
	// Own returns the address among addrs at which this member listens.
	Own(addrs []string) (addr string, ok bool)
}

// SystemNames returns the Names of a member with this address, which may be a placeholder. Look-ups
// end when life is done.
func SystemNames(life context.Context, addr string) Names {
	return systemNames{dial.New(life), addr}
}

type systemNames struct {
	*dial.Dialer
	addr string
}

func (n systemNames) Own(addrs []string) (string, bool) { return peerlist.Own(addrs, n.addr) }

// PlainNames is for a member that dials its peers itself. Each name resolves to one replica.
type PlainNames struct{}

// LookUp implements Names.
func (PlainNames) LookUp(_ context.Context, addr string) ([]string, error) {
	return []string{addr}, nil
}

// Own implements Names.
func (PlainNames) Own([]string) (string, bool) { return "", false }
