package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/dial"
	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/internal/base/wait"
)

// Names looks up the replicas of an application.
type Names interface {
	// LookUp returns the addresses that host:port stands for.
	LookUp(ctx context.Context, addr string) ([]string, error)
	// Own returns the address among addrs at which this member listens.
	Own(addrs []string) (addr string, ok bool)
}

// SystemNames returns the Names of a member with this address, which may be a placeholder. Look-ups end when life is done.
func SystemNames(life context.Context, addr string) Names {
	return systemNames{dial.New(life), addr}
}

type systemNames struct {
	*dial.Dialer
	addr string
}

func (n systemNames) Own(addrs []string) (string, bool) { return peerlist.Own(addrs, n.addr) }

// PlainNames is for a member that dials its peers itself. Each name stands for one replica.
type PlainNames struct{}

// LookUp implements Names.
func (PlainNames) LookUp(_ context.Context, addr string) ([]string, error) {
	return []string{addr}, nil
}

// Own implements Names.
func (PlainNames) Own([]string) (string, bool) { return "", false }

// lookUp returns the addresses of all replicas, in order. An entry of Join that fails is left out.
func (s *discovery) lookUp() (addrs []string, err error) {
	ctx, cancel := context.WithTimeout(s.g.cfg.Ctx, s.g.cfg.ElectionTimeout)
	defer cancel()
	type answer struct {
		addrs []string
		err   error
	}
	for _, a := range wait.All(s.g.cfg.Join, func(name string) (a answer) {
		a.addrs, a.err = s.g.cfg.Names.LookUp(ctx, name)
		return a
	}) {
		addrs, err = append(addrs, a.addrs...), errors.Join(err, a.err)
	}
	slices.Sort(addrs)
	return slices.Compact(addrs), err
}

const notLocated = "this member does not know its own address yet"

// locate reports whether this member knows its address, and looks for it if not.
func (s *discovery) locate() bool {
	g := s.g
	if g.Addr() != "" {
		return true
	}
	addrs, err := s.lookUp()
	addr, ok := g.cfg.Names.Own(addrs)
	if !ok {
		if err == nil {
			err = fmt.Errorf("%s stands for %v, and this machine has none of these addresses", strings.Join(g.cfg.Join, ", "), addrs)
		}
		g.unlocated.Store(&err)
		g.cfg.Failing.Report(notLocated, err)
		return false
	}
	g.addr.Store(&addr)
	g.introduce()
	g.cfg.Failing.Report(notLocated, nil)
	g.cfg.Logger.Info("found this member's address", "addr", addr)
	s.greeted = false
	return true
}

// Unlocated returns why this member does not know its address, or nil.
func (g *Group) Unlocated() error {
	switch why := g.unlocated.Load(); {
	case !g.cfg.FindAddr || g.Addr() != "":
		return nil
	case why != nil:
		return *why
	}
	return fmt.Errorf("it is looking up %s", strings.Join(g.cfg.Join, ", "))
}

// scanEvery is after how many election timeouts a leader looks for strangers again.
const scanEvery = 10

// scan makes the leader report replicas that belong to another history. Two clusters under one name would otherwise
// never meet.
func (s *discovery) scan() {
	const what = "replicas belong to different histories"
	g := s.g
	if g.cfg.Names == nil || time.Since(s.scanned) < scanEvery*g.cfg.ElectionTimeout {
		return
	}
	s.scanned = time.Now()
	var err error
	if g.cfg.Node.Leading() {
		addrs, _ := s.lookUp()
		for _, m := range g.Members() {
			addrs = slices.DeleteFunc(addrs, func(a string) bool { return a == m.Addr })
		}
		for _, x := range s.greet(addrs) {
			if x.id.Cluster != [16]byte{} && x.resp.GetRunning() && !g.related(x.id) {
				err = fmt.Errorf("%s at %s has the data of another founding, with another lineage; stop the replicas of the wrong one, and empty their directories", x.id.From, x.addr)
			}
		}
	}
	g.cfg.Failing.Report(what, err)
}
