package service

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
)

// An empty message inside a request takes up two bytes on the wire but 70 in memory, so a request
// of 4 MiB could take up 140 MiB, and a client can send hundreds of them. Large requests are
// therefore only decoded if they do not contain too many messages.

const (
	// maxMessages limits the number of messages and list elements in a request. Config.MaxTxnOps
	// allows at most 100,000 operations, each of which takes up to three messages: the operation, its
	// arguments, and the range.
	maxMessages = 400_000
	// maxNesting limits how deeply messages may be nested. Transactions need 20 levels.
	maxNesting = 100
	// smallRequest is the size up to which requests are decoded without counting their messages first.
	smallRequest = 64 << 10
)

// bounded is a message that cannot be decoded if it contains too many other messages. The
// application's codec and stats handlers receive it, so it must work like any other message.
type bounded struct{ proto.Message }

func (b bounded) ProtoReflect() protoreflect.Message {
	return boundedReflection{b.Message.ProtoReflect()}
}

// Reset does nothing, because gRPC always decodes into a new message. The default Reset would clear
// every field.
func (b bounded) Reset() {}

// ProtoMessage and String complete protobuf's first API.
func (b bounded) ProtoMessage()  {}
func (b bounded) String() string { return fmt.Sprint(b.Message) }

type boundedReflection struct{ protoreflect.Message }

func (r boundedReflection) ProtoMethods() *protoiface.Methods {
	inner := r.Message.ProtoMethods()
	m := protoiface.Methods{Flags: inner.Flags} // the other fast paths panic for a wrapper
	m.Unmarshal = func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
		if len(in.Buf) > smallRequest && messages(r.Descriptor(), in.Buf, maxMessages, maxNesting) < 0 {
			return protoiface.UnmarshalOutput{}, fmt.Errorf("the request contains more than %d messages, or nests them more than %d levels deep", maxMessages, maxNesting)
		}
		in.Message = r.Message
		return inner.Unmarshal(in)
	}
	return &m
}

// messages returns most minus the number of messages and list elements in an encoded message. The
// result is negative if there are too many, or if they are nested more than depth levels deep.
// Counting stops at malformed data, which the decoder will report.
func messages(d protoreflect.MessageDescriptor, b []byte, maxCount, depth int) int {
	if depth == 0 {
		return -1
	}
	for len(b) > 0 && maxCount >= 0 {
		num, kind, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return maxCount
		}
		value := protowire.ConsumeFieldValue(num, kind, b[tag:])
		if value < 0 {
			return maxCount
		}
		switch field := d.Fields().ByNumber(num); {
		case kind != protowire.BytesType || field == nil:
		case field.Message() != nil:
			inner, _ := protowire.ConsumeBytes(b[tag:])
			maxCount = messages(field.Message(), inner, maxCount-1, depth-1)
		case field.IsList():
			maxCount--
		}
		b = b[tag+value:]
	}
	return maxCount
}
