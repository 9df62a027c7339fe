//go:build full && linux

package hostile

import (
	"fmt"
	"net"
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// An operator's script keeps adding members whose addresses accept connections but never respond.
func TestUnresponsiveMembers(t *testing.T) {
	c := start(t)
	l, err := net.Listen("tcp", "0.0.0.0:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	c.survives(bounds{memory: 200, files: 500, usual: time.Second}, func() {
		admin, added := replkvv1.NewClusterClient(c.dial(0)), 0
		for i := range 300 {
			_, err := admin.AddNonvoter(t.Context(), &replkvv1.AddNonvoterRequest{Id: fmt.Sprint("x", i), Address: fmt.Sprintf("127.0.%d.%d:%d", 1+i/250, 1+i%250, port)})
			if err == nil {
				added++
			}
		}
		t.Logf("%d were added", added)
		if added > 100 {
			t.Errorf("%d unreachable members were added", added)
		}
	})
}
