package netlimit

import (
	"context"
	"testing"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"
)

// All connections of bufconn have the same address, and two networks of memnet hand out the same ones.
func TestConnectionsWithEqualAddresses(t *testing.T) {
	raw := bufconn.Listen(1)
	defer raw.Close()
	l := New(raw, 10)
	accept := func() (*conn, context.Context) {
		go raw.Dial()
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c.(*conn), peer.NewContext(t.Context(), &peer.Peer{Addr: c.RemoteAddr(), LocalAddr: c.LocalAddr()})
	}
	first, call := accept()
	second, _ := accept()
	_, err := Unary(call, &emptypb.Empty{}, nil, func(context.Context, any) (any, error) { return &emptypb.Empty{}, second.Close() })
	if err != nil {
		t.Errorf("the end of another connection has failed the call: %v", err)
	}
	if connOf(call) != first {
		t.Error("the call is not counted for its connection")
	}
	if got, want := first.LocalAddr().String(), raw.Addr().String(); got != want {
		t.Errorf("the local address is %q, want %q", got, want)
	}
}
