package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/internal/base/busy"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/timeouts"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// environment looks up the cluster's name, and checks that it resolves to newcomers and to members
// that have moved. See autopilot.Newcomer.
type environment struct {
	id       string
	join     []string
	list     []string // the addresses in Config.First
	names    Names
	findAddr bool // see Config.FindAddr
	timeout  time.Duration
	busy     *busy.Meter
	cluster  addressBook
	// spawn runs a check in the background, until the member stops.
	spawn func(func(context.Context))
	began time.Time

	mu     sync.Mutex               // protects the fields below
	moves  map[kv.Member]*moveCheck // by ID and new address
	listed bool                     // a look-up has had this member's address
}

// addressBook is what the environment needs of a Group.
type addressBook interface {
	Addr() string
	Members() []kv.Member
	Resolve(id string) (addr string, ok bool)
	CheckPeer(transport.Identity) error
	addrOf(kv.Member) string
	awaitsData() bool
	askForMembers(ctx context.Context, addrs []string) [][]kv.Member
	hello(ctx context.Context, addrs []string) []greeting
}

func newEnvironment(cfg *Config, cluster addressBook) *environment {
	life, run := cfg.Ctx, cfg.Go
	var list []string
	for _, m := range cfg.First {
		list = append(list, m.Addr)
	}
	return &environment{id: cfg.ID, join: cfg.Join, list: list, names: cfg.Names, findAddr: cfg.FindAddr, timeout: cfg.ElectionTimeout, busy: cfg.Busy, cluster: cluster,
		spawn: func(check func(context.Context)) { run(func() { check(life) }) }, began: time.Now()}
}

// moveCheck is the check of a member at a new address.
type moveCheck struct {
	err     error
	ended   time.Time // zero while the check runs
	refused bool      // err is the result of a check, and not only the wait for one
}

// maxNames limits the look-ups that one newcomer can cause, and maxMoves the checks that a member
// remembers.
const maxNames, maxMoves = 16, 4 * MaxMembers

// named reports whether this member looks names up. With Config.Dial, each one is just an address.
func (e *environment) named() bool {
	_, plain := e.names.(PlainNames)
	return e.names != nil && !plain
}

type lookup struct {
	addrs []string
	err   error
}

func (e *environment) lookUpEach(ctx context.Context, names []string) []lookup {
	ctx, cancel := context.WithTimeout(ctx, e.busy.Allow(e.timeout))
	defer cancel()
	return wait.All(names, func(name string) (l lookup) {
		l.addrs, l.err = e.names.LookUp(ctx, name)
		return l
	})
}

// lookUp returns the addresses of all replicas, in order. An entry of Join that fails is left out.
func (e *environment) lookUp(ctx context.Context) (addrs []string, err error) {
	for _, l := range e.lookUpEach(ctx, e.join) {
		addrs, err = append(addrs, l.addrs...), errors.Join(err, l.err)
	}
	slices.Sort(addrs)
	if own := e.cluster.Addr(); slices.Contains(addrs, own) {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.listed = true
	}
	return slices.Compact(addrs), err
}

// ownNames returns this member's part of an autopilot.Newcomer.
func (e *environment) ownNames() *peerpb.Names {
	if !e.named() {
		return &peerpb.Names{Names: slices.Concat(e.join, e.list)}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return &peerpb.Names{Names: e.join, Listed: e.listed || e.findAddr}
}

// namesToJoin is like ownNames, for a request to join.
func (e *environment) namesToJoin() *peerpb.Names {
	if !e.named() {
		return nil
	}
	// A name that resolves to one member may be that member's own, or this environment's with one
	// stale record.
	names := e.ownNames()
	names.Listed = names.Listed || (time.Since(e.began) < timeouts.BeListed.Of(e.timeout) && slices.ContainsFunc(e.join, isName))
	return names
}

// isName reports whether a name server decides what addr resolves to.
func isName(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	_, err := netip.ParseAddr(host)
	return err != nil && host != "localhost"
}

// checkJoin refuses a newcomer of another environment.
func (e *environment) checkJoin(ctx context.Context, req *peerpb.JoinRequest) error {
	m := kv.Member{ID: req.GetId(), Addr: req.GetAddr()}
	if !e.named() || e.isAt(m) {
		return nil
	}
	if err := e.check(ctx, m, autopilot.AsksToJoin, func(context.Context) (*peerpb.Names, error) { return req.GetNames(), nil }); err != nil {
		return fmt.Errorf("%w: %w", kv.ErrUnsafeChange, err)
	}
	return nil
}

// isAt reports whether a member is known to be at this address.
func (e *environment) isAt(m kv.Member) bool {
	if addr, _ := e.cluster.Resolve(m.ID); addr == m.Addr && addr != "" {
		return true
	}
	listed, in := kv.Membership{Members: e.cluster.Members()}.Find(m.ID)
	return in && listed.Addr == m.Addr
}

// checkMove refuses a new start at an address that this member does not know, until a check in the
// background has found that it is of this environment. That includes a peer with an unknown ID,
// which a copy of the cluster may have added. It does not block.
//
// A start that the state has recorded is never checked again, so a running cluster does not depend
// on the name server.
func (e *environment) checkMove(id transport.Identity, how autopilot.ArrivalKind) error {
	m := kv.Member{ID: id.From, Addr: id.Addr}
	if !e.named() || e.isAt(m) {
		return nil
	}
	if m.Addr == "" {
		return fmt.Errorf("%s has not said where it runs", m.ID)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.moves[m]
	switch {
	case c == nil:
		c = &moveCheck{err: fmt.Errorf("%s is at the new address %s, which has yet to be looked up", m.ID, m.Addr)}
	case c.ended.IsZero() || time.Since(c.ended) < timeouts.Round.Of(e.timeout):
		return c.err
	case c.err == nil: // the address may belong to another environment by now
		c = &moveCheck{err: fmt.Errorf("%s is at the address %s again, which has yet to be looked up", m.ID, m.Addr)}
	}
	c.ended = (time.Time{})
	if e.moves == nil || len(e.moves) >= maxMoves {
		e.moves = map[kv.Member]*moveCheck{}
	}
	e.moves[m] = c
	e.spawn(func(ctx context.Context) { e.finishMove(ctx, id, how, c) })
	return c.err
}

// finishMove accepts the new address if it passes the check.
func (e *environment) finishMove(ctx context.Context, id transport.Identity, how autopilot.ArrivalKind, c *moveCheck) {
	m := kv.Member{ID: id.From, Addr: id.Addr}
	err := e.check(ctx, m, how, func(ctx context.Context) (*peerpb.Names, error) {
		x := e.cluster.hello(ctx, []string{m.Addr})[0]
		if x.err == nil && (x.id.From != m.ID || x.id.Addr != m.Addr) {
			x.err = errors.New("another replica answers there")
		}
		return x.resp.GetNames(), x.err
	})
	e.mu.Lock()
	c.err, c.ended = err, time.Now()
	c.refused = err != nil
	e.mu.Unlock()
	if err == nil {
		e.cluster.CheckPeer(id) // records the address, unless there is another reason against it
	}
}

// refusal returns why a peer that keeps calling is refused, or "".
func (e *environment) refusal() (why string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, c := range e.moves {
		if c.refused && (c.ended.IsZero() || time.Since(c.ended) < timeouts.ForgetRefusal.Of(e.timeout)) {
			why = max(why, c.err.Error())
		}
	}
	return why
}

// check returns an error unless m is of this environment. names is called only if this member's own
// do not resolve to it.
func (e *environment) check(ctx context.Context, m kv.Member, how autopilot.ArrivalKind, names func(context.Context) (*peerpb.Names, error)) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.ResolveNewcomer.Of(e.busy.Allow(e.timeout)))
	defer cancel()
	own := e.lookUpEach(ctx, e.join)
	if slices.ContainsFunc(own, func(l lookup) bool { return slices.Contains(l.addrs, m.Addr) }) {
		return nil
	}
	members := e.cluster.Members()
	if how != autopilot.AsksToJoin && e.cluster.awaitsData() {
		var accepted bool
		if members, accepted = e.consult(ctx, m, how, own); accepted {
			return nil
		}
	}
	said, err := names(ctx)
	newcomer := autopilot.Newcomer{Member: m, Arrival: how, NamesUnknown: said == nil, Names: said.GetNames(), SelfResolved: said.GetListed()}
	if err == nil && newcomer.SkipsNameCheck(members) {
		return nil
	}
	if err == nil {
		found := e.identify(ctx, m, members, slices.Concat(own, e.lookUpEach(ctx, newcomer.Names[:min(len(newcomer.Names), maxNames)])))
		if newcomer.InSameEnvironment(found[:len(own)], found[len(own):], members) {
			return nil
		}
	}
	for _, l := range own {
		err = errors.Join(err, l.err)
	}
	refusal := fmt.Sprintf("%s does not resolve to %s at %s, as %s resolves it, so %s",
		strings.Join(e.join, ", "), m.ID, m.Addr, e.id, dial.EnvironmentsDiffer)
	if err != nil {
		refusal += ": " + err.Error()
	}
	return errors.New(refusal)
}

// consult is the part of check for a member without data, which has to ask others who the members
// are. Unless it accepts m, it returns the members against which to check m's names.
func (e *environment) consult(ctx context.Context, m kv.Member, how autopilot.ArrivalKind, own []lookup) (members []kv.Member, accepted bool) {
	var addrs []string
	for _, l := range own {
		addrs = append(addrs, l.addrs...)
	}
	for _, members = range e.cluster.askForMembers(ctx, addrs) {
		if listed, _ := (kv.Membership{Members: members}).Find(m.ID); listed.Addr == m.Addr {
			return nil, true
		}
	}
	if len(members) > 0 {
		return members, false
	}
	// Without a name that this member shares with others, Join may list only members that are gone.
	// Only the addresses that this member knows then speak against m; see Group.arrival.
	self := kv.Member{ID: e.id, Addr: e.cluster.Addr()}
	shared := slices.ContainsFunc(own, func(l lookup) bool { return len(l.addrs) > 1 && slices.Contains(l.addrs, self.Addr) })
	return []kv.Member{self}, how == autopilot.AddedByLeader && !e.findAddr && !shared
}

// identify finds out who runs under each name. A replica may have another address there than the
// one that it reports.
func (e *environment) identify(ctx context.Context, newcomer kv.Member, members []kv.Member, names []lookup) []autopilot.ResolvedName {
	at := map[string]kv.Member{}
	for _, m := range members {
		m.Addr = e.cluster.addrOf(m)
		at[m.Addr] = m
	}
	at[newcomer.Addr] = newcomer
	var unknown []string
	for _, l := range names {
		unknown = append(unknown, slices.DeleteFunc(slices.Clone(l.addrs), func(addr string) bool { return at[addr].ID != "" })...)
	}
	slices.Sort(unknown)
	unknown = slices.Compact(unknown)
	unknown = unknown[:min(len(unknown), maxMoves)]
	for i, x := range e.cluster.hello(ctx, unknown) {
		if m := at[x.id.Addr]; x.err == nil && m.ID == x.id.From {
			at[unknown[i]] = m
		}
	}
	out := make([]autopilot.ResolvedName, len(names))
	for i, l := range names {
		out[i].Failed = l.err != nil
		for _, addr := range l.addrs {
			switch m, r := at[addr], &out[i]; {
			case m == newcomer:
				r.HasNewcomer = true
			case m.ID == "":
				r.HasUnknown = true
			case !slices.Contains(r.Members, m.ID):
				r.Members = append(r.Members, m.ID)
			}
		}
	}
	return out
}
