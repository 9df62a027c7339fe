package transport

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// The metadata keys of an Identity. They must either both be present exactly once, or both be
// absent. Everything that does not change between RPCs is in a single value, so it is parsed only
// once and takes up only one entry in HTTP/2's header table.
const (
	keyPrefix   = "replkv-"
	keyIdentity = keyPrefix + "identity" // see newSelf
	keyTo       = keyPrefix + "to"
)

// maxStarts limits the length of Identity.Starts.
const maxStarts = 64

// UpdateIdentity changes the identity that this member sends. change must not block, and must leave From as it is.
func (t *Transport) UpdateIdentity(change func(*Identity)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := *t.self.Load()
	change(&s.Identity)
	t.self.Store(newSelf(s.Identity))
}

// self is this member's identity in decoded and encoded form.
type self struct {
	Identity
	value, release string
}

// newSelf encodes an identity:
//
//	1;cluster (32 hex digits);group;from;addr;incarnation (32 hex digits);since;starts
//
// starts are number-boot,number-boot,... in hex. The first field is the version.
func newSelf(id Identity) *self {
	starts := make([]string, len(id.Starts))
	for i, s := range id.Starts {
		starts[i] = strconv.FormatUint(s.Number, 16) + "-" + strconv.FormatUint(s.Boot, 16)
	}
	return &self{id, strings.Join([]string{
		"1",
		hex.EncodeToString(id.Cluster[:]),
		strconv.FormatUint(id.Group, 10),
		id.From,
		id.Addr,
		hex.EncodeToString(id.Incarnation[:]),
		strconv.FormatUint(id.Since, 10),
		strings.Join(starts, ","),
	}, ";"), id.Release.encode(id.Lineage)}
}

// ValidAddr reports whether an address can be part of the identity that is sent to peers. gRPC
// metadata must be printable ASCII, and newSelf uses semicolons as separators.
func ValidAddr(addr string) bool { return peerlist.SendableAddr(addr) }

// to returns the metadata for an RPC or response to the member with this id.
func (s *self) to(id string) []string {
	return []string{keyIdentity, s.value, keyTo, id, keyRelease, s.release}
}

// outgoing adds this member's identity and the ID of the intended receiver to an RPC.
func (t *Transport) outgoing(ctx context.Context, to string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, t.self.Load().to(to)...)
}

// admit decides whether to serve an incoming RPC, and returns the identity of its sender. For a
// plain Jille node, which is admitted only if Insecure is set, it returns the zero Identity.
func (t *Transport) admit(ctx context.Context) (Identity, error) {
	id, err := t.welcome(ctx)
	if err != nil || id.From == "" {
		return id, err
	}
	return id, t.introduce(ctx, id.From)
}

// welcome is like admit, but does not add this member's identity to the response. See
// omitsIdentity.
func (t *Transport) welcome(ctx context.Context) (Identity, error) {
	id, err := t.authenticate(ctx)
	if err != nil || id.From == "" {
		return id, err
	}
	if err := t.checkIdentity(id); err != nil {
		return Identity{}, err
	}
	return id, nil
}

// omitsIdentity reports whether responses to this method omit the identity. Only a leader can send
// these responses, and the members that elected it know who it is. Including the identity would
// slow down a follower's reads by a sixth.
func omitsIdentity(method string) bool {
	return method == peerpb.Peer_ReadIndex_FullMethodName || method == peerpb.Peer_Forward_FullMethodName
}

// introduce adds this member's identity and the ID of the intended receiver to the response.
func (t *Transport) introduce(ctx context.Context, to string) error {
	return grpc.SetHeader(ctx, metadata.Pairs(t.self.Load().to(to)...))
}

// authenticate checks that the caller's certificate is valid for the member named in the metadata.
// It does not decide whether that member may make the call.
func (t *Transport) authenticate(ctx context.Context) (Identity, error) {
	if t.ctx.Err() != nil {
		return Identity{}, errClosed()
	}
	id, err := t.caller(ctx)
	if err != nil && t.cfg.Refused != nil {
		t.cfg.Refused(ctx, errors.New(status.Convert(err).Message()))
	}
	return id, err
}

func (t *Transport) caller(ctx context.Context) (Identity, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	id, present, err := t.parseIdentity(md)
	switch {
	case err != nil:
		return Identity{}, status.Error(codes.PermissionDenied, err.Error())
	case !present && t.cfg.Insecure:
		return Identity{}, nil
	case !present:
		return Identity{}, status.Error(codes.PermissionDenied, "the peer sent no identity")
	}
	if !t.cfg.Insecure { // checked first, so that callers without a valid certificate learn nothing about this member
		if err := t.checkCertificate(ctx, id.From); err != nil {
			return Identity{}, status.Errorf(codes.Unauthenticated, "peer %q: %v", id.From, err) // peer.refused relies on this code
		}
	}
	return id, nil
}

// AnswerError means that this member rejected a response because it came from the wrong member, or
// because that member's directory has changed.
type AnswerError struct{ Err error }

func (e *AnswerError) Error() string { return "response rejected: " + e.Err.Error() }
func (e *AnswerError) Unwrap() error { return e.Err }

// checkAnswer checks the identity in a response's header. The sender must be the intended member of
// this cluster, and its directory must not have changed.
func (t *Transport) checkAnswer(to string, header metadata.MD) error {
	if err := t.judgeAnswer(to, header); err != nil {
		return &AnswerError{err}
	}
	return nil
}

func (t *Transport) judgeAnswer(to string, header metadata.MD) error {
	id, present, err := t.parseIdentity(header)
	switch {
	case err != nil:
		return refuse(fmt.Errorf("%w: invalid response from %s: %w", kv.ErrWrongCluster, to, err))
	case !present && t.cfg.Insecure:
		return nil // a plain Jille node
	case !present:
		return refuse(fmt.Errorf("%w: %s sent no identity", kv.ErrWrongCluster, to))
	case id.From != to:
		return refuse(fmt.Errorf("%w: %s responded instead of %s", kv.ErrWrongCluster, id.From, to))
	}
	return t.checkIdentity(id)
}

func (t *Transport) checkIdentity(id Identity) error {
	own := t.self.Load()
	switch cluster := own.Cluster; {
	case id.Cluster != cluster && cluster == [16]byte{}:
		return refuse(fmt.Errorf("%w: %s has not joined yet", kv.ErrNoLeader, t.cfg.ID))
	case id.Cluster != cluster && id.Cluster == [16]byte{}:
		return refuse(fmt.Errorf("%w: %s has not joined yet", kv.ErrNoLeader, id.From))
	case id.Cluster != cluster:
		return refuse(fmt.Errorf("%w: %s belongs to cluster %x, but %s belongs to cluster %x", kv.ErrWrongCluster, id.From, id.Cluster, t.cfg.ID, cluster))
	case id.Lineage != own.Lineage && id.Lineage != [16]byte{} && own.Lineage != [16]byte{}:
		return refuse(fmt.Errorf("%w: %s: %s has %x, but %s has %x", kv.ErrWrongCluster, dial.LineagesDiffer, id.From, id.Lineage, t.cfg.ID, own.Lineage))
	case id.Group != t.cfg.Group:
		return refuse(fmt.Errorf("%w: %s belongs to raft group %d, but %s belongs to group %d", kv.ErrWrongCluster, id.From, id.Group, t.cfg.ID, t.cfg.Group))
	case id.To != t.cfg.ID:
		return refuse(fmt.Errorf("%w: %s tried to reach %s, but this is %s", kv.ErrWrongCluster, id.From, id.To, t.cfg.ID))
	}
	err := t.member.Roster.CheckPeer(id)
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*kv.Error](err); ok {
		return wire.ToStatus(err)
	}
	if errors.Is(err, kv.ErrRemoved) || errors.Is(err, kv.ErrStaleIdentity) || errors.Is(err, kv.ErrFormatTooNew) {
		return refuse(err)
	}
	return status.Errorf(codes.PermissionDenied, "peer %q: %v", id.From, err)
}

// opIdentity marks errors about the caller's own identity.
const opIdentity = "peer identity"

// RefusedAs returns the reason if err means that a peer rejected this member's identity, and nil
// otherwise.
func RefusedAs(err error) error {
	if _, ours := errors.AsType[*AnswerError](err); ours {
		return nil // this member rejected the response
	}
	e, ok := errors.AsType[*kv.Error](wire.FromStatus(err))
	if !ok || e.Op != opIdentity {
		return nil
	}
	return e.Err
}

// refuse returns the status for a request that was not executed because its sender was rejected.
func refuse(err error) error {
	return wire.ToStatus(&kv.Error{Op: opIdentity, Outcome: kv.OutcomeNotDone, Err: err})
}

// errClosed is returned for every request after Close.
func errClosed() error {
	return wire.ToStatus(&kv.Error{Outcome: kv.OutcomeNotDone, Err: kv.ErrClosed})
}

// parseIdentity parses the metadata that outgoing adds.
func (t *Transport) parseIdentity(md metadata.MD) (id Identity, present bool, err error) {
	value, to := md[keyIdentity], md[keyTo]
	if len(value) == 0 && len(to) == 0 {
		return Identity{}, false, nil
	}
	if len(value) != 1 || len(to) != 1 {
		return Identity{}, true, fmt.Errorf("metadata %s and %s: want one value each, got %d and %d", keyIdentity, keyTo, len(value), len(to))
	}
	id, known := t.parsed.get(value[0])
	if !known {
		if id, err = decodeIdentity(value[0]); err != nil {
			return Identity{}, true, fmt.Errorf("metadata %s: %w", keyIdentity, err)
		}
		t.parsed.put(value[0], id)
	}
	id.To = to[0]
	if id.Release, id.Lineage, err = parseRelease(md); err != nil {
		return Identity{}, true, err
	}
	return id, true, nil
}

// A memo caches computed values. Callers can send arbitrary keys, so the cache is cleared when it
// reaches memoSize entries. A cluster only needs a few entries per member.
type memo[K comparable, V any] struct {
	entries sync.Map
	count   atomic.Int32
}

const memoSize = 256

func (m *memo[K, V]) get(key K) (v V, ok bool) {
	x, ok := m.entries.Load(key)
	if ok {
		v = x.(V)
	}
	return v, ok
}

func (m *memo[K, V]) put(key K, v V) {
	if m.count.Add(1) > memoSize {
		m.entries.Clear()
		m.count.Store(1)
	}
	m.entries.Store(key, v)
}

func decodeIdentity(value string) (id Identity, err error) {
	f := strings.Split(value, ";")
	if len(f) != 8 || f[0] != "1" {
		return id, fmt.Errorf("invalid identity %q: want version 1 with 8 fields", value)
	}
	bytes16 := func(field string) (b [16]byte) {
		raw, e := hex.DecodeString(field)
		if e != nil || len(raw) != len(b) {
			err = errors.Join(err, fmt.Errorf("%q does not consist of 32 hex digits", field))
		}
		copy(b[:], raw)
		return b
	}
	number := func(field string) uint64 {
		n, e := strconv.ParseUint(field, 10, 64)
		if e != nil {
			err = errors.Join(err, fmt.Errorf("%q is not a number", field))
		}
		return n
	}
	id = Identity{Cluster: bytes16(f[1]), Group: number(f[2]), From: f[3], Addr: f[4], Incarnation: bytes16(f[5]), Since: number(f[6])}
	starts, e := parseStarts(f[7])
	if id.Starts = starts; e != nil {
		err = errors.Join(err, e)
	}
	if id.From == "" {
		err = errors.Join(err, errors.New("the peer has no ID"))
	}
	return id, err
}

func parseStarts(s string) ([]Start, error) {
	if s == "" {
		return nil, nil
	}
	fields := strings.Split(s, ",")
	if len(fields) > maxStarts {
		return nil, fmt.Errorf("the identity lists %d starts; the limit is 64", len(fields))
	}
	out := make([]Start, len(fields))
	for i, f := range fields {
		number, boot, _ := strings.Cut(f, "-")
		n, err1 := strconv.ParseUint(number, 16, 64)
		b, err2 := strconv.ParseUint(boot, 16, 64)
		if err1 != nil || err2 != nil {
			return nil, fmt.Errorf("invalid list of starts %q: it must consist of pairs of hex numbers", s)
		}
		out[i] = Start{Number: n, Boot: b}
	}
	return out, nil
}
