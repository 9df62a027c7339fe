package service

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestAmplification checks that a request with too many empty messages is refused, even if they are
// nested, and that a normal request of the same size still works.
func TestAmplification(t *testing.T) {
	sweep.Heavy(t)
	var flat []byte
	for range maxMessages + 1 {
		flat = protowire.AppendBytes(protowire.AppendTag(flat, 2, protowire.BytesType), nil)
	}
	inner := &replkvv1.TxnRequest{}
	if err := proto.Unmarshal(flat, inner); err != nil {
		t.Fatal(err)
	}
	nested, err := proto.Marshal(&replkvv1.TxnRequest{Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Txn{Txn: inner}}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, raw := range [][]byte{flat, nested} {
		if err := proto.Unmarshal(raw, bounded{&replkvv1.TxnRequest{}}); err == nil {
			t.Errorf("%d bytes with %d messages were decoded", len(raw), maxMessages+1)
		}
	}
	deep := &replkvv1.TxnRequest{}
	for range maxNesting {
		deep = &replkvv1.TxnRequest{Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Txn{Txn: deep}}}}
	}
	deep.If = []*replkvv1.Compare{{Value: make([]byte, smallRequest)}}
	if raw, err := proto.Marshal(deep); err != nil || proto.Unmarshal(raw, bounded{&replkvv1.TxnRequest{}}) == nil {
		t.Errorf("a transaction nested %d levels deep was decoded (%v)", maxNesting, err)
	}
	want := &replkvv1.SetRequest{Key: []byte("k"), Value: bytes.Repeat([]byte{0x12, 0}, maxMessages+1)}
	raw, err := proto.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	got := &replkvv1.SetRequest{}
	if err := proto.Unmarshal(raw, bounded{got}); err != nil || !proto.Equal(got, want) {
		t.Errorf("decoding a normal request: %v", err)
	}
}
