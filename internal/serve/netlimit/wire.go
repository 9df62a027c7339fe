package netlimit

import (
	"context"
	"io"
	"reflect"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/proto"
)

// This file finds out how many bytes metadata and responses take up on the wire. A stats handler
// learns the size of a response only after gRPC has queued it, which is too late to hold it back.

// wireStream has the undocumented method of gRPC's grpc.ServerTransportStream.
type wireStream interface {
	SendCompress() string
}

// wireOf returns gRPC's own stream of a call, or nil. An earlier interceptor may have embedded it
// in a wrapper, as gRPC's plugin for OpenTelemetry does.
func wireOf(ctx context.Context) wireStream {
	var s any = grpc.ServerTransportStreamFromContext(ctx)
	for {
		if own, ok := s.(wireStream); ok {
			return own
		}
		wrapper := reflect.Indirect(reflect.ValueOf(s))
		if wrapper.Kind() != reflect.Struct {
			return nil
		}
		inner := wrapper.FieldByName("ServerTransportStream")
		if !inner.IsValid() {
			return nil
		}
		s = inner.Interface()
	}
}

// fullFrame is the size of the largest HTTP/2 frame that gRPC accepts.
const fullFrame = 16 << 10

// headerBytes returns the size of a call's metadata on the wire, or else a generous estimate.
func headerBytes(h *stats.InHeader) (n int64) {
	if h.WireLength < fullFrame { // it covers only the first frame
		return int64(h.WireLength)
	}
	for key, values := range h.Header {
		for _, value := range values {
			n += int64(len(key) + len(value))
		}
	}
	return n * 4 / 3 // binary values travel in base64
}

// These are the longest times that gRPC needs for each byte of a response.
const (
	encodeByte   = 10 * time.Nanosecond
	compressByte = 100 * time.Nanosecond
)

// footprint is what a response takes up until the client has read it.
type footprint struct {
	encoding time.Duration // how long gRPC may take before it writes the first byte
	wire     int64
	memory   int64
}

// footprintOf returns the footprint of m, whose encoding has n bytes. If gRPC is going to compress
// m, footprintOf has to do so too.
func footprintOf(ctx context.Context, m proto.Message, n int64) footprint {
	if s := wireOf(ctx); s != nil && n > 0 && s.SendCompress() != "" && s.SendCompress() != encoding.Identity {
		f := footprint{encoding: time.Duration(n) * compressByte}
		if compress(&f, s.SendCompress(), m) == nil { // gRPC reports the error
			return f
		}
	}
	return footprint{encoding: time.Duration(n) * encodeByte, wire: n, memory: bufferBytes(n)}
}

// Write counts a piece of a compressor's output. gRPC copies each piece into its own buffer.
func (f *footprint) Write(piece []byte) (int, error) {
	f.wire += int64(len(piece))
	f.memory += bufferBytes(int64(len(piece)))
	return len(piece), nil
}

// unregistered stands in for the compressor of grpc.RPCCompressor, which cannot be looked up.
//
//lint:ignore SA1019 applications may still use it
var unregistered = grpc.NewGZIPCompressor()

func compress(to io.Writer, name string, m proto.Message) error {
	plain, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	compressor := encoding.GetCompressor(name)
	if compressor == nil {
		return unregistered.Do(to, plain)
	}
	w, err := compressor.Compress(to)
	if err != nil {
		return err
	}
	if _, err := w.Write(plain); err != nil {
		return err
	}
	return w.Close()
}
