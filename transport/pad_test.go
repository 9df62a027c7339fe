package transport

import (
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"google.golang.org/protobuf/proto"
)

func TestPrompt(t *testing.T) {
	small := &pb.AppendEntriesResponse{Term: 3, LastLog: 7, Success: true}
	b, err := proto.Marshal(prompt(small))
	if err != nil || len(b) < promptBytes {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	var got pb.AppendEntriesResponse
	if err := proto.Unmarshal(b, &got); err != nil || got.GetTerm() != 3 || got.GetLastLog() != 7 || !got.GetSuccess() {
		t.Errorf("%v, %v", &got, err)
	}
	large := &pb.AppendEntriesRequest{Leader: make([]byte, promptBytes)}
	if n := proto.Size(large); proto.Size(prompt(large)) != n {
		t.Error("a large message was padded")
	}
}

func TestOnlyAppendsUnderLoadArePadded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l load
		for i, c := range []struct {
			after time.Duration
			bytes int // 0 for an append without entries
			want  bool
		}{
			{0, 100, false},
			{time.Millisecond, 100, true},
			{time.Millisecond, 0, false},
			{10 * time.Millisecond, largeAppendBytes, false},
			{10 * time.Millisecond, 100, true},
			{10 * time.Millisecond, 100, false},
		} {
			time.Sleep(c.after)
			req := new(pb.AppendEntriesRequest)
			if c.bytes > 0 {
				req.Entries = []*pb.Log{{Data: make([]byte, c.bytes)}}
			}
			if got := l.note(req); got != c.want {
				t.Errorf("append %d is padded: %v, want %v", i, got, c.want)
			}
		}
	})
}
