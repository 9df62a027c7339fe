//go:build linux

package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"

	"github.com/replkv/replkv/internal/rpc/dial"
)

// nameFile returns the file that contains the wrong address to which a member's address leads. It
// exists only during the fault.
func nameFile(dir, addr string) string { return filepath.Join(dir, "stale-"+addr) }

// dialByName returns the members' usual way to dial, after a look-up in dir.
func dialByName(life context.Context, dir string) func(context.Context, string) (net.Conn, error) {
	d := dial.New(life)
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if wrong, _ := os.ReadFile(nameFile(dir, addr)); len(wrong) > 0 {
			addr = string(wrong)
		}
		return d.Dial(ctx, addr)
	}
}

// misnamed lets a member's name lead to another member. Connections that have reached the wrong
// member stay open after the fault.
type misnamed struct{ n, wrong *node }

func staleName(n *node, rng *rand.Rand) fault {
	nodes := n.l.nodes
	return misnamed{n, nodes[(n.id+rng.IntN(len(nodes)-1))%len(nodes)]} // n is at index n.id-1
}

func (f misnamed) begin() error {
	if err := os.WriteFile(nameFile(f.n.l.dir, f.n.addr), []byte(f.wrong.addr), 0o644); err != nil {
		return err
	}
	// Each idle connection to the member is used within two election timeouts.
	broken := newFilter(f.n, "ip saddr "+f.n.peers()+" tcp dport "+port+" reject with tcp reset", accept)
	err := broken.begin()
	pauseFor(context.Background(), 2*electionTimeout)
	return errors.Join(err, broken.end())
}

func (f misnamed) end() error { return os.Remove(nameFile(f.n.l.dir, f.n.addr)) }
