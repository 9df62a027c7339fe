// Package protocodec stores protobuf messages in tables and queues:
//
//	events := replkv.Table[*pb.Event]{Store: db, Prefix: "events/", Codec: protocodec.Codec{}}
//
// To encrypt the messages, pass the Codec to the method Codec of an encrypt.Cipher.
package protocodec

import (
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

// Codec is a kv.Codec for pointers to generated messages. It uses protobuf's binary format, and keeps
// unknown fields. So an older release of your program does not erase the fields of a newer one.
type Codec struct{}

// Marshal encodes a message. It refuses a nil pointer, which would come back as an empty message,
// and a dynamic message, which would not come back at all.
//
// Within one build of a program, a message always gives the same bytes, even if it has maps. So Migrate
// can skip unchanged records.
func (Codec) Marshal(v any) ([]byte, error) {
	m, ok := v.(proto.Message)
	_, dynamic := v.(*dynamicpb.Message)
	if !ok || dynamic || !m.ProtoReflect().IsValid() {
		return nil, fmt.Errorf("protocodec: the %T is nil, or is not a pointer to a generated protobuf message", v)
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

// Unmarshal decodes data into a message. If v points to a message's pointer, as in tables and queues,
// Unmarshal sets that pointer to a new message.
func (Codec) Unmarshal(data []byte, v any) error {
	if p := reflect.Indirect(reflect.ValueOf(v)); p.Kind() == reflect.Pointer {
		p.Set(reflect.New(p.Type().Elem()))
		v = p.Interface()
	}
	m, ok := v.(proto.Message)
	if !ok || m.ProtoReflect().Descriptor() == nil { // a new dynamic message has none
		return fmt.Errorf("protocodec: %T is not a pointer to a generated protobuf message", v)
	}
	return proto.Unmarshal(data, m)
}
