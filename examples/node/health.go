package main

import (
	"context"

	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
)

// healthService ends its watches when the node stops. ShutdownWith would wait for them otherwise.
type healthService struct {
	*health.Server
	running context.Context
}

func (h healthService) Watch(req *grpc_health_v1.HealthCheckRequest, stream grpc_health_v1.Health_WatchServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	defer context.AfterFunc(h.running, cancel)()
	return h.Server.Watch(req, healthStream{stream, ctx})
}

type healthStream struct {
	grpc_health_v1.Health_WatchServer
	ctx context.Context
}

func (s healthStream) Context() context.Context { return s.ctx }
