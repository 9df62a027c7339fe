package transport

import (
	"fmt"
	"strings"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/grpc"

	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/transport/peerpb"
)

// Register adds the peer services to s, which may be any gRPC server. It must be called before the
// server starts serving: gRPC exits the process if a service is added later, and Register cannot
// detect this. If a service is already registered, Register returns kv.ErrAlreadyRegistered.
func (t *Transport) Register(s grpc.ServiceRegistrar) error {
	if s == nil {
		return fmt.Errorf("%w: the gRPC server is nil", kv.ErrInvalidArgument)
	}
	if err := dial.CheckUnregistered(s, peerServices()...); err != nil {
		return err
	}
	pb.RegisterRaftTransportServer(s, raftServer{t: t})
	peerpb.RegisterPeerServer(s, peerServer{t: t})
	t.registered.Store(true)
	return nil
}

// Registered reports whether Register has succeeded.
func (t *Transport) Registered() bool { return t.registered.Load() }

// IsPeerMethod reports whether a full method name ("/service/method") belongs to one of the peer
// services. It is meant for use in the application's interceptors.
func IsPeerMethod(fullMethod string) bool {
	service, _, ok := strings.Cut(strings.TrimPrefix(fullMethod, "/"), "/")
	if !ok {
		return false
	}
	for _, name := range peerServices() {
		if service == name {
			return true
		}
	}
	return false
}

func peerServices() []string {
	return []string{pb.RaftTransport_ServiceDesc.ServiceName, peerpb.Peer_ServiceDesc.ServiceName}
}
