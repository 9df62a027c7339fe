package service

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv/internal/base/hint"
)

// register is like s.RegisterService, but marks all calls as remote. Unary methods refuse requests
// with too many messages, and those that write also refuse unknown fields.
func register(s grpc.ServiceRegistrar, desc grpc.ServiceDesc, impl any) {
	desc.Methods = slices.Clone(desc.Methods)
	for i := range desc.Methods {
		next, name := desc.Methods[i].Handler, desc.Methods[i].MethodName
		writes := !reads[name]
		desc.Methods[i].Handler = func(srv any, ctx context.Context, decode func(any) error, in grpc.UnaryServerInterceptor) (any, error) {
			return next(srv, hint.MarkRemote(ctx), func(m any) error {
				req := m.(proto.Message)
				if err := decode(bounded{req}); err != nil || !writes {
					return err
				}
				if err := knownFields(req); err != nil {
					return notDone(name, err)
				}
				return nil
			}, in)
		}
	}
	desc.Streams = slices.Clone(desc.Streams)
	for i, d := range desc.Streams {
		desc.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			return d.Handler(srv, remoteStream{stream, hint.MarkRemote(stream.Context())})
		}
	}
	s.RegisterService(&desc, impl)
}

type remoteStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s remoteStream) Context() context.Context { return s.ctx }
