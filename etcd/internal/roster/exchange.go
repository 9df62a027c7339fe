package roster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/replkv/replkv"
)

// ErrNoMajority means that too few voters have answered. A change may still take effect.
var ErrNoMajority = errors.New("no majority of the voters has answered")

const (
	service = "replkv.etcd.Roster"
	// timeout is how long an exchange waits for members that it does not need for a majority.
	timeout = 500 * time.Millisecond
	// exchangeTimeout is how long it waits for the others.
	exchangeTimeout = 5 * time.Second
)

// message is the request and the response of an exchange, in JSON.
type message struct {
	Cluster [16]byte `json:",omitzero"` // only in a request; zero if the caller wants to join
	From    string   `json:",omitempty"`
	Entries table
	// These are only for joining. See Roster.welcome.
	URLs      []string        `json:",omitempty"`
	Members   []replkv.Member `json:",omitempty"`
	TokenHash [16]byte        `json:",omitzero"`
}

func decodeMessage(b []byte) (m message, err error) {
	if err := json.Unmarshal(b, &m); err != nil {
		return m, err
	}
	return m, m.Entries.check()
}

// Register mounts the service for other members on the peer port's server.
func (r *Roster) Register(s *grpc.Server) {
	s.RegisterService(&grpc.ServiceDesc{ServiceName: service, Methods: []grpc.MethodDesc{{MethodName: "Exchange", Handler: r.handle}}}, nil)
}

func (r *Roster) handle(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	var request wrapperspb.BytesValue
	if err := decode(&request); err != nil {
		return nil, err
	}
	serve := func(ctx context.Context, _ any) (any, error) {
		m, err := decodeMessage(request.Value)
		if err != nil {
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
		response, err := r.answer(ctx, m)
		if err != nil {
			return nil, err
		}
		b, err := json.Marshal(response)
		return wrapperspb.Bytes(b), err
	}
	if intercept == nil {
		return serve(ctx, &request)
	}
	return intercept(ctx, &request, &grpc.UnaryServerInfo{FullMethod: "/" + service + "/Exchange"}, serve)
}

func (r *Roster) answer(ctx context.Context, m message) (message, error) {
	if m.Cluster == [16]byte{} {
		return r.welcome(ctx, m)
	}
	if m.Cluster != r.db.Status().Cluster {
		return message{}, replkv.ErrWrongCluster
	}
	if !isMember(r.members(), m.From) { // this member may not have received the caller's addition yet
		if _, err := r.db.Revision(ctx); err != nil {
			return message{}, err
		}
		if !isMember(r.members(), m.From) {
			return message{}, replkv.ErrMemberNotFound
		}
	}
	err := r.merge(m.Entries)
	return message{From: r.self.ID, Entries: r.copy()}, err
}

func (r *Roster) copy() table {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.Entries)
}

// ask sends a request to a member.
func (r *Roster) ask(ctx context.Context, to replkv.Member, request message) (response message, err error) {
	conn, err := grpc.NewClient("passthrough:///member", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(r.dialer(to.Addr)))
	if err != nil {
		return response, err
	}
	defer conn.Close()
	b, err := json.Marshal(request)
	if err != nil {
		return response, err
	}
	var raw wrapperspb.BytesValue
	if err := conn.Invoke(ctx, "/"+service+"/Exchange", wrapperspb.Bytes(b), &raw); err != nil {
		return response, err
	}
	return decodeMessage(raw.Value)
}

// exchange merges the roster with those of the other members.
func (r *Roster) exchange(ctx context.Context, cluster [16]byte) error {
	if cluster == [16]byte{} {
		return ErrNoMajority
	}
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	type answer struct {
		message
		member replkv.Member
		err    error
	}
	members, request := r.members(), message{Cluster: cluster, From: r.self.ID, Entries: r.copy()}
	answers := make(chan answer, len(members))
	voters, votes := 0, 0
	for _, m := range members {
		voters += count(!m.Nonvoter)
		if m.ID == r.self.ID {
			answers <- answer{message: message{From: m.ID}, member: m}
			continue
		}
		go func() {
			response, err := r.ask(ctx, m, request)
			answers <- answer{response, m, err}
		}()
	}
	var failed error
	late := time.After(timeout)
	for waiting := len(members); waiting > 0 && (late != nil || votes <= voters/2); {
		select {
		case <-late:
			late = nil
		case a := <-answers:
			waiting--
			if a.err == nil {
				a.err = r.merge(a.Entries)
			}
			votes += count(a.err == nil && a.From == a.member.ID && !a.member.Nonvoter)
			failed = errors.Join(failed, a.err)
		}
	}
	if votes <= voters/2 {
		return fmt.Errorf("%w: %v", ErrNoMajority, failed)
	}
	return nil
}

// Refresh merges the roster with those of the other members. Unless it returns an error, the roster
// then contains all earlier changes, and a majority of the voters has stored what it contained
// before.
func (r *Roster) Refresh(ctx context.Context) error {
	return r.exchange(ctx, r.db.Status().Cluster)
}

// Glance is like Refresh, but does not wait long for a majority.
func (r *Roster) Glance(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.Refresh(ctx)
}

// CatchUp fetches the changes that a member has missed while it was down, such as its new peer
// URLs. It is for use before Attach. Members that do not answer soon are skipped.
func (r *Roster) CatchUp(ctx context.Context, id string, cluster [16]byte) {
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	r.self.ID = id
	r.exchange(ctx, cluster)
}
