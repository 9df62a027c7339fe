//go:build full && linux

package hostile

import (
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// If a client never acknowledges the results that it has received, the members keep 64 of them for
// its session. A request is only about 60 bytes long, but its result is 64 kB.
func TestUnacknowledgedResults(t *testing.T) {
	c := start(t)
	c.fill(1, 64_000)
	read := &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Txn{Txn: &replkvv1.TxnRequest{
		Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Get{
			Get: &replkvv1.GetOperation{Range: &replkvv1.Range{From: []byte("fill/"), To: []byte("fill0")}}}}}}}}
	c.survives(bounds{memory: 200, files: 20, usual: time.Second}, func() { // in memory, the results would take up 32*64*64 kB
		kv := replkvv1.NewKVClient(c.dial(0))
		together(32, func(int) {
			s, err := kv.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
			for seq := uint64(1); err == nil && seq <= 64; seq++ {
				_, err = kv.Write(t.Context(), &replkvv1.WriteRequest{Session: s.GetSession(), Seq: seq, Operations: []*replkvv1.WriteOperation{read}})
			}
			if err != nil {
				t.Error(err)
			}
		})
	})
	// Members load the sessions when they start.
	for i := range members {
		c.Members[i].Kill()
	}
	for i := range members {
		c.run(i)
	}
	c.healthy()
}

// Sessions that are opened but never used must not displace those of active clients.
func TestSessionFlood(t *testing.T) {
	c := start(t)
	c.survives(bounds{memory: 200, files: 20, usual: time.Second}, c.floodSessions)
}

// A new client must be able to open a session even if others have just opened too many.
func TestNewClientInFlood(t *testing.T) {
	c := start(t)
	c.floodSessions()
	if _, err := c.client(c.addrs[0]).Set(t.Context(), "new", nil); err != nil {
		t.Error(err)
	}
}

func (c *cluster) floodSessions() {
	kv := replkvv1.NewKVClient(c.dial(0))
	together(900, func(int) {
		for range 12 { // 10,800 in total, but there is only space for 10,000
			kv.OpenSession(c.t.Context(), &replkvv1.OpenSessionRequest{}) // may be refused
		}
	})
}
