package protocodec_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/typepb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/protocodec"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

// eachWay runs a test with and without encryption, embedded and through a client.
func eachWay(t *testing.T, test func(*testing.T, kv.Store, kv.Codec)) {
	cipher, err := encrypt.New("uQ3vN8xK2mR7wT5yB9cF4hJ6pL1sD0gZ")
	must(t, err)
	for name, codec := range map[string]kv.Codec{"plain": protocodec.Codec{}, "encrypted": cipher.Codec(protocodec.Codec{})} {
		t.Run(name+" DB", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, replkvtest.Open(t), codec) })
		})
		t.Run(name+" client", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, replkvtest.Client(t, replkvtest.Open(t)), codec) })
		})
	}
}

// messages returns messages with a oneof, by name.
func messages() map[string]*structpb.Value {
	fields := map[string]*structpb.Value{}
	for i := range 50 {
		fields[fmt.Sprint(i)] = structpb.NewNumberValue(float64(i))
	}
	return map[string]*structpb.Value{
		"empty": {},
		"zero":  structpb.NewBoolValue(false),
		"text":  structpb.NewStringValue("text"),
		"map":   structpb.NewStructValue(&structpb.Struct{Fields: fields}),
	}
}

func TestTables(t *testing.T) {
	eachWay(t, func(t *testing.T, s kv.Store, codec kv.Codec) {
		byText := kv.Index[*structpb.Value]{Name: "text", Values: func(v *structpb.Value) []string { return strings.Fields(v.GetStringValue()) }}
		indexed := kv.IndexedTable[*structpb.Value]{Store: s, Prefix: "t/", Codec: codec, Indexes: []kv.Index[*structpb.Value]{byText}}
		table := kv.Table[*structpb.Value]{Store: s, Prefix: "t/", Codec: codec}
		for key, want := range messages() {
			must(t, errOf(indexed.Set(t.Context(), key, want)))
			if e, err := table.Get(t.Context(), key); err != nil || !proto.Equal(e.Value, want) {
				t.Errorf("%s has come back as %v: %v", key, e.Value, err)
			}
		}
		if e, err := indexed.Lookup(t.Context(), "text", "text"); e.Key != "text" || err != nil {
			t.Errorf("Lookup has found %q: %v", e.Key, err)
		}
	})
}

func TestQueue(t *testing.T) {
	eachWay(t, func(t *testing.T, s kv.Store, codec kv.Codec) {
		q := queue.Queue[*structpb.Value]{Store: s, Prefix: "q/", Codec: codec}
		ctx, cancel := context.WithCancel(t.Context())
		got := make(chan *structpb.Value, 1)
		ended := make(chan error)
		go func() {
			ended <- q.Work(ctx, 1, func(_ context.Context, j *queue.Job[*structpb.Value]) error {
				got <- j.Value
				return nil
			})
		}()
		for name, want := range messages() {
			must(t, errOf(q.Enqueue(ctx, want)))
			if value := <-got; !proto.Equal(value, want) {
				t.Errorf("%s has come back as %v", name, value)
			}
		}
		if _, err := q.Enqueue(ctx, nil); !errors.Is(err, kv.ErrInvalidArgument) {
			t.Errorf("Enqueue of nil: %v, want ErrInvalidArgument", err)
		}
		cancel()
		<-ended
	})
}

func TestUnknownFieldsSurvive(t *testing.T) {
	eachWay(t, func(t *testing.T, s kv.Store, codec kv.Codec) {
		ctx := t.Context()
		newer := kv.Table[*typepb.Field]{Store: s, Prefix: "t/", Codec: codec}
		older := kv.Table[*emptypb.Empty]{Store: s, Prefix: "t/", Codec: codec}
		want := &typepb.Field{Name: "name", Number: 7}
		must(t, errOf(newer.Set(ctx, "a", want)))
		read, err := older.Get(ctx, "a")
		must(t, err)
		must(t, errOf(older.Set(ctx, "b", read.Value)))
		if e, err := newer.Get(ctx, "b"); err != nil || !proto.Equal(e.Value, want) {
			t.Errorf("got %v, want %v: %v", e.Value, want, err)
		}
	})
}

func TestMigrateSkipsUnchangedMessages(t *testing.T) {
	ctx := t.Context()
	table := kv.Table[*structpb.Value]{Store: replkvtest.Open(t), Prefix: "t/", Codec: protocodec.Codec{}}
	for key, m := range messages() {
		must(t, errOf(table.Set(ctx, key, m)))
	}
	must(t, table.MigrateByKey(ctx, "progress", func(key string, v *structpb.Value) (*structpb.Value, error) {
		if key == "text" {
			v.Reset() // in place
		}
		return v, nil
	}))
	for key := range messages() {
		if e, err := table.Get(ctx, key); err != nil || (e.Version == 2) != (key == "text") {
			t.Errorf("%s has version %d: %v", key, e.Version, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	var c protocodec.Codec
	for _, v := range []any{nil, (*structpb.Value)(nil), "text", new(int), structpb.NewStringValue("\xff")} {
		if _, err := c.Marshal(v); err == nil {
			t.Errorf("Marshal has accepted a %T", v)
		}
	}
	for _, v := range []any{nil, (**structpb.Value)(nil), new(int), new(*int), new(proto.Message), new(*dynamicpb.Message)} {
		if c.Unmarshal(nil, v) == nil {
			t.Errorf("Unmarshal has accepted a %T", v)
		}
	}
	for _, data := range []string{"\x1a\x05cut", `{"a":1}`} {
		if c.Unmarshal([]byte(data), new(structpb.Value)) == nil {
			t.Errorf("Unmarshal has accepted %q", data)
		}
	}
}

func TestWriteRefusesWhatCannotBeRead(t *testing.T) {
	eachWay(t, func(t *testing.T, s kv.Store, codec kv.Codec) {
		ctx := t.Context()
		message := structpb.NewStringValue("paid")
		dynamic := dynamicpb.NewMessage(message.ProtoReflect().Descriptor())
		for name, err := range map[string]error{
			"table of an interface": errOf(kv.Table[proto.Message]{Store: s, Prefix: "a/", Codec: codec}.Set(ctx, "k", message)),
			"table of any":          errOf(kv.Table[any]{Store: s, Prefix: "b/", Codec: codec}.Set(ctx, "k", message)),
			"dynamic message":       errOf(kv.Table[*dynamicpb.Message]{Store: s, Prefix: "c/", Codec: codec}.Set(ctx, "k", dynamic)),
			"queue of an interface": errOf(queue.Queue[proto.Message]{Store: s, Prefix: "d/", Codec: codec}.Enqueue(ctx, message)),
		} {
			if !errors.Is(err, kv.ErrInvalidArgument) {
				t.Errorf("%s: the write returns %v", name, err)
			}
		}
	})
}

func TestEncryptedValueIsNoMessage(t *testing.T) {
	cipher, err := encrypt.New("uQ3vN8xK2mR7wT5yB9cF4hJ6pL1sD0gZ")
	must(t, err)
	for range 1000 {
		if (protocodec.Codec{}).Unmarshal(cipher.Encrypt(nil), new(emptypb.Empty)) == nil {
			t.Fatal("an encrypted value was taken for unknown fields")
		}
	}
}

func TestDefaultCodecNamesThisPackage(t *testing.T) {
	withOneof := &replkvv1.Operation{Operation: &replkvv1.Operation_Put{Put: new(replkvv1.PutOperation)}}
	_, err := kv.Table[*replkvv1.Operation]{}.SetOp("k", withOneof)
	if !errors.Is(err, kv.ErrInvalidArgument) || !strings.Contains(err.Error(), "replkv/protocodec") {
		t.Errorf("got %v", err)
	}
}
