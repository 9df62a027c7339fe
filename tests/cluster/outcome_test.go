package cluster_test

import (
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/replkvtest"
)

// TestRefusalKeepsUnknownOutcome covers a remote client's write that is forwarded and applied, but
// whose response is lost. The member's later attempts find no leader, so they certainly have no
// effect. The outcome of the write must nevertheless remain OutcomeUnknown.
func TestRefusalKeepsUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCluster(t, 3, WithConfig(func(_ int, cfg *replkv.Config) { cfg.RequestTimeout = 3 * electionTimeout }))
		lead := c.Leader()
		deaf := (lead + 1) % 3
		kv := rawClient(t, c.DB(deaf))
		s, err := kv.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
		if err != nil {
			t.Fatal(err)
		}
		c.in.Cut(lead, deaf)
		_, err = kv.Write(t.Context(), &replkvv1.WriteRequest{Session: s.GetSession(), Seq: 1, Operations: []*replkvv1.WriteOperation{
			{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: []byte("k"), Value: []byte("v")}}}}})
		if item, err := c.DB(lead).Get(t.Context(), "k"); err != nil || string(item.Value) != "v" {
			t.Errorf("%q, %v: the test proves nothing", item.Value, err)
		}
		if err = wire.FromStatus(err); replkv.OutcomeOf(err) != replkv.OutcomeUnknown {
			t.Errorf("the outcome of the completed write: %v, %v", replkv.OutcomeOf(err), err)
		}
		c.Heal()
	})
}

// rawClient returns a client that does not retry.
func rawClient(t *testing.T, db *replkv.DB) replkvv1.KVClient {
	t.Helper()
	cfg := replkvtest.ClientConfig(db)
	conn, err := grpc.NewClient(cfg.Endpoints[0], append(cfg.DialOptions, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return replkvv1.NewKVClient(conn)
}
