package service

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/testkit/kvtest"
)

// fromTheFuture adds field 99 to a message.
func fromTheFuture[M proto.Message](m M) M {
	m.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1))
	return m
}

// planted is a message that contains an unknown field in the nested message named in.
type planted struct {
	m  *dynamicpb.Message
	in protoreflect.Name
}

// plant returns one message for each place in which a message of type d can have an unknown field.
// It follows recursive types twice.
func plant(d protoreflect.MessageDescriptor, outer ...protoreflect.FullName) []planted {
	out := []planted{{fromTheFuture(dynamicpb.NewMessage(d)), d.Name()}}
	if i := slices.Index(outer, d.FullName()); i >= 0 && slices.Contains(outer[i+1:], d.FullName()) {
		return out
	}
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		if f.Message() == nil {
			continue
		}
		for _, inner := range plant(f.Message(), append(outer, d.FullName())...) {
			m, v := dynamicpb.NewMessage(d), protoreflect.ValueOfMessage(inner.m)
			if f.IsList() {
				m.Mutable(f).List().Append(v)
			} else {
				m.Set(f, v)
			}
			out = append(out, planted{m, inner.in})
		}
	}
	return out
}

func wantUnknownField(t *testing.T, err error, in protoreflect.Name) {
	t.Helper()
	wantStatus(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", replkvv1.Outcome_OUTCOME_NOT_DONE)
	if want := "field 99 of " + string(in); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error about %s", err, want)
	}
}

// TestUnknownFields takes the methods and messages from the descriptors, so it also covers those
// that are added later.
func TestUnknownFields(t *testing.T) {
	conn := serve(t, kvtest.NewFake())
	readOnly := []protoreflect.Name{"Get", "GetMany", "Count", "Revision", "TimeToLive", "Status", "Members"}
	services := replkvv1.File_api_replkv_v1_replkv_proto.Services()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for j := range methods.Len() {
			method := methods.Get(j)
			if method.IsStreamingServer() {
				continue
			}
			t.Run(string(method.FullName()), func(t *testing.T) {
				requests := plant(method.Input())
				if method.Name() == "Write" {
					requests = requests[:1] // TestUnknownFieldsInBatch has the others
				}
				for _, req := range requests {
					err := conn.Invoke(t.Context(), "/"+string(method.Parent().FullName())+"/"+string(method.Name()), req.m, new(emptypb.Empty))
					if !slices.Contains(readOnly, method.Name()) {
						wantUnknownField(t, err, req.in)
					} else if err != nil && strings.Contains(err.Error(), "field 99") {
						t.Errorf("a read was refused: %v", err)
					}
				}
			})
		}
	}
}

func TestUnknownFieldsInBatch(t *testing.T) {
	f := kvtest.NewFake()
	c := replkvv1.NewKVClient(serve(t, f))
	session, err := c.OpenSession(t.Context(), &replkvv1.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	setOp := func(req *replkvv1.SetRequest) *replkvv1.WriteOperation {
		return &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Set{Set: req}}
	}
	ops := []*replkvv1.WriteOperation{setOp(&replkvv1.SetRequest{Key: []byte("first")}), setOp(fromTheFuture(&replkvv1.SetRequest{Key: []byte("refused")}))}
	names := []protoreflect.Name{"SetRequest"}
	for _, p := range plant(ops[0].ProtoReflect().Descriptor()) {
		op := new(replkvv1.WriteOperation)
		proto.Merge(op, p.m)
		ops, names = append(ops, op), append(names, p.in)
	}
	ops = append(ops, setOp(&replkvv1.SetRequest{Key: []byte("last")}))
	res, err := c.Write(t.Context(), &replkvv1.WriteRequest{Session: session.GetSession(), Seq: 1, Operations: ops})
	if err != nil {
		t.Fatal(err)
	}
	for i, in := range names {
		s := status.New(codes.OK, "").Proto()
		if err := proto.Unmarshal(res.GetResults()[i+1].GetError(), s); err != nil {
			t.Fatal(err)
		}
		wantUnknownField(t, status.ErrorProto(s), in)
	}
	for key, want := range map[string]bool{"first": true, "refused": false, "last": true} {
		if _, err := f.Get(t.Context(), key); (err == nil) != want {
			t.Errorf("Get(%q) = %v; should the key exist: %v", key, err, want)
		}
	}
}

func BenchmarkWriteOf(b *testing.B) {
	op := &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Set{Set: &replkvv1.SetRequest{Key: []byte("key"), Value: make([]byte, 100)}}}
	b.ReportAllocs()
	for b.Loop() {
		if w := writeOf(op); w.Refused != nil {
			b.Fatalf("writeOf refused a valid Set: %v", w.Refused)
		}
	}
}
