package wire

import "google.golang.org/grpc/mem"

// This file has the buffers for the gRPC codecs of members and clients. They come in more
// sizes than those of gRPC's default codec, which clears 1 MiB for each message above 32 KiB.

var buffers = mem.NewTieredBufferPool(2<<10, 8<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10, 1<<20)

// Encode returns a buffer with the message m. appendTo must append exactly size bytes.
func Encode[M any](m M, size int, appendTo func([]byte, M) ([]byte, error)) (mem.BufferSlice, error) {
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := appendTo(make([]byte, 0, size), m)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	b := buffers.Get(size)
	_, err := appendTo((*b)[:0], m)
	return mem.BufferSlice{mem.NewBuffer(b, buffers)}, err
}

// Decode calls decode with data in one piece. decode must not keep the bytes.
func Decode[M any](data mem.BufferSlice, m M, decode func([]byte, M) error) error {
	b := data.MaterializeToBuffer(buffers)
	defer b.Free()
	return decode(b.ReadOnlyData(), m)
}
