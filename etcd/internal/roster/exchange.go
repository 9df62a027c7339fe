package roster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/datadir"
)

// ErrNoMajority means that too few voters have answered. A change may still take effect.
var ErrNoMajority = errors.New("no majority of the voters has answered")

const (
	service = "replkv.etcd.Roster"
	// patience is how long an exchange waits for members that it does not need for a majority.
	patience = 500 * time.Millisecond
	// exchangeTimeout is how long it waits for the others.
	exchangeTimeout = 5 * time.Second
)

// message is the request and the response of an exchange, in JSON.
type message struct {
	Cluster [16]byte // zero in the request of a member that wants to join
	Entries table
	// Only responses have these.
	From      string          `json:",omitempty"`
	Members   []replkv.Member `json:",omitempty"`
	TokenHash [16]byte        `json:",omitzero"`
}

// Register mounts the service for other members on the peer port's server.
func (r *Roster) Register(s *grpc.Server) {
	s.RegisterService(&grpc.ServiceDesc{ServiceName: service, Methods: []grpc.MethodDesc{{MethodName: "Exchange", Handler: r.handle}}}, nil)
	pb.RegisterClusterServer(s, &ownEntry{roster: r})
}

func (r *Roster) handle(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	var request wrapperspb.BytesValue
	if err := decode(&request); err != nil {
		return nil, err
	}
	serve := func(ctx context.Context, _ any) (any, error) {
		var m message
		if err := json.Unmarshal(request.Value, &m); err != nil {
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

func (r *Roster) answer(ctx context.Context, m message) (response message, err error) {
	cluster := r.db.Status().Cluster
	switch m.Cluster {
	case [16]byte{}:
		err = r.current(ctx) // the caller must find itself if it has just been added
	case cluster:
		err = r.merge(m.Entries)
	default:
		err = replkv.ErrWrongCluster
	}
	return message{Cluster: cluster, Entries: r.copy(), From: r.self.ID, Members: r.members(), TokenHash: datadir.TokenHash(r.self.Token)}, err
}

// ownEntry serves releases without a roster, which ask each member for its own name and URLs.
type ownEntry struct {
	pb.UnimplementedClusterServer
	roster *Roster
}

func (s *ownEntry) MemberList(context.Context, *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{Members: []*pb.Member{s.roster.describe(replkv.Member{ID: s.roster.self.ID})}}, nil
}

func (r *Roster) copy() table {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.Entries)
}

// ask sends a request to a member. A release without a roster answers with its own entry and nothing else.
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
	switch err := conn.Invoke(ctx, "/"+service+"/Exchange", wrapperspb.Bytes(b), &raw); {
	case status.Code(err) == codes.Unimplemented:
		return askOldRelease(ctx, conn, to.ID)
	case err != nil:
		return response, err
	}
	err = json.Unmarshal(raw.Value, &response)
	return response, err
}

func askOldRelease(ctx context.Context, conn *grpc.ClientConn, id string) (message, error) {
	list, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return message{}, err
	}
	if len(list.Members) != 1 {
		return message{}, errors.New("unexpected response to MemberList")
	}
	m := list.Members[0]
	return message{From: id, Entries: table{id: {Peer: peerPart{URLs: m.PeerURLs}, About: aboutPart{Name: m.Name, ClientURLs: m.ClientURLs}}}}, nil
}

// exchange merges the roster with those of the other members. self is this member's ID.
func (r *Roster) exchange(ctx context.Context, cluster [16]byte, self string) error {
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
	members, request := r.members(), message{Cluster: cluster, Entries: r.copy()}
	answers := make(chan answer, len(members))
	voters, votes := 0, 0
	for _, m := range members {
		voters += count(!m.Nonvoter)
		if m.ID == self {
			answers <- answer{message: message{From: self}, member: m}
			continue
		}
		go func() {
			response, err := r.ask(ctx, m, request)
			answers <- answer{response, m, err}
		}()
	}
	var failed error
	late := time.After(patience)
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

// Refresh merges the roster with those of the other members. Unless it returns an error, the roster then
// contains all earlier changes, and a majority of the voters has stored what it contained before.
func (r *Roster) Refresh(ctx context.Context) error {
	return r.exchange(ctx, r.db.Status().Cluster, r.self.ID)
}

// Glance is like Refresh, but does not wait long for a majority.
func (r *Roster) Glance(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	r.Refresh(ctx)
}

// CatchUp fetches the changes that a member has missed while it was down, such as its new peer URLs. It is
// for use before Attach. Members that do not answer soon are skipped.
func (r *Roster) CatchUp(ctx context.Context, owner datadir.Owner) {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	r.exchange(ctx, owner.Cluster, owner.ID)
}
