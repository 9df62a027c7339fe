package transport

import (
	"fmt"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Codec produces the same bytes as gRPC's default codec, but its buffers have more sizes. The
// default codec clears a buffer of 1 MiB for each message above 32 KiB, such as an append under load.
type Codec struct{}

var buffers = mem.NewTieredBufferPool(2<<10, 8<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10, 1<<20)

// Name implements encoding.CodecV2.
func (Codec) Name() string { return "proto" }

// Marshal implements encoding.CodecV2.
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("cannot encode a %T", v)
	}
	size, encoder := proto.Size(m), proto.MarshalOptions{UseCachedSize: true}
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := encoder.MarshalAppend(make([]byte, 0, size), m)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	b := buffers.Get(size)
	_, err := encoder.MarshalAppend((*b)[:0], m)
	return mem.BufferSlice{mem.NewBuffer(b, buffers)}, err
}

// Unmarshal implements encoding.CodecV2.
func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("cannot decode a %T", v)
	}
	b := data.MaterializeToBuffer(buffers)
	defer b.Free()
	return proto.UnmarshalOptions{DiscardUnknown: padded(m)}.Unmarshal(b.ReadOnlyData(), m)
}
