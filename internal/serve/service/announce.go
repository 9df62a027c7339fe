package service

import (
	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/serve/netlimit"
	"github.com/replkv/replkv/kv"
)

var uploadStates = map[netlimit.UploadState]replkvv1.AnnounceResponse_State{
	netlimit.Waiting:   replkvv1.AnnounceResponse_STATE_WAITING,
	netlimit.Granted:   replkvv1.AnnounceResponse_STATE_GRANTED,
	netlimit.Receiving: replkvv1.AnnounceResponse_STATE_RECEIVING,
}

// Announce needs the same right as OpenSession, which every client that writes has, and which
// existing functions for Authorize know.
func (s *kvServer) Announce(req *replkvv1.AnnounceRequest, stream grpc.ServerStreamingServer[replkvv1.AnnounceResponse]) error {
	ctx := stream.Context()
	if a, ok := s.b.(*authorized); ok {
		if err := a.may(ctx, kv.AccessWrite, "OpenSession"); err != nil {
			return notDone("Announce", err)
		}
	}
	if _, err := s.direct.Revision(ctx, kv.Local()); err != nil { // a member that has stopped lets nobody wait
		return notDone("Announce", err)
	}
	err := netlimit.HoldUpload(ctx, s.uploads, int(min(req.GetBytes(), maxMessageBytes)), func(state netlimit.UploadState) error {
		return stream.Send(&replkvv1.AnnounceResponse{State: uploadStates[state]})
	})
	if err != nil {
		return notDone("Announce", err)
	}
	return nil
}
