package client_test

import (
	"context"
	"errors"
	"net"
	"testing"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/client"
)

func TestEndpointWithZone(t *testing.T) {
	const want = "[fe80::1%eth0]:7000"
	for _, endpoint := range []string{want, "[fe80::1%25eth0]:7000"} {
		ctx, cancel := context.WithCancelCause(t.Context())
		c, err := client.Dial(client.Config{Endpoints: []string{endpoint}, Insecure: true, DialOptions: []grpc.DialOption{grpc.WithNoProxy(),
			grpc.WithContextDialer(func(_ context.Context, addr string) (net.Conn, error) {
				cancel(errors.New(addr))
				return nil, net.ErrClosed
			})}})
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Revision(ctx)
		cancel(err)
		if got := context.Cause(ctx).Error(); got != want {
			t.Errorf("%s: dialed %s", endpoint, got)
		}
		c.Close()
	}
}
