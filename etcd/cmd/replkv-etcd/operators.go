package main

import (
	"context"
	"net"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/cli"
)

// This file adds what the store does not know to its answers to the command replkv.

// describeForOperators replaces the members' addresses with those for clients, because the command
// asks each member in turn, and the peer ports do not serve it.
func (n *node) describeForOperators(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	response, err := next(ctx, request)
	st, ok := response.(*replkvv1.StatusResponse)
	if !ok || err != nil {
		return response, err
	}
	st.Address, st.LeaderAddress = n.clientAddr(st.Id, st.Address), n.clientAddr(st.LeaderId, st.LeaderAddress)
	for _, m := range st.Members {
		m.Address = n.clientAddr(m.Id, m.Address)
	}
	st.RunsEtcd = true
	return st, nil
}

// clientAddr returns the first client address of a member that another host may reach, or else one
// that this host may.
func (n *node) clientAddr(id, fallback string) string {
	for _, text := range n.roster.ClientURLs(id) {
		switch u, err := endpoint.Parse(text); {
		case err != nil || u.Unix:
		case u.Wildcard():
			fallback = onHostOf(fallback, u.Target)
		case cli.IsLocal(u.Target):
			fallback = u.Target
		default:
			return u.Target
		}
	}
	return fallback
}

// onHostOf returns the host of addr with the port of other.
func onHostOf(addr, other string) string {
	host, _, _ := net.SplitHostPort(addr)
	_, port, _ := net.SplitHostPort(other)
	return net.JoinHostPort(host, port)
}
