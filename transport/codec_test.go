package transport

import (
	"bytes"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// TestCodec checks that Codec uses protobuf's encoding for messages of any size, because the other
// side may use gRPC's default codec.
func TestCodec(t *testing.T) {
	for _, size := range []int{0, 1021, 1022, 140 << 10, 3 << 20} {
		m := wrapperspb.Bytes(bytes.Repeat([]byte{1}, size))
		want, _ := proto.Marshal(m)
		got, err := Codec{}.Marshal(m)
		if err != nil || !bytes.Equal(got.Materialize(), want) {
			t.Fatalf("%d bytes are encoded differently: %v", size, err)
		}
		got.Free()
		var back wrapperspb.BytesValue
		halves := mem.BufferSlice{mem.SliceBuffer(want[:size/2]), mem.SliceBuffer(want[size/2:])}
		if err := (Codec{}).Unmarshal(halves, &back); err != nil || !proto.Equal(&back, m) {
			t.Fatalf("%d bytes are decoded differently: %v", size, err)
		}
	}
}
