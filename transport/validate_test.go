package transport

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv/transport/memnet"
)

func goodHeader() *pb.RPCHeader { return encodeHeader(header("a")) }

func goodAppend() *pb.AppendEntriesRequest {
	return encodeAppendRequest(&raft.AppendEntriesRequest{RPCHeader: header("a"), Term: 3, PrevLogEntry: 4, PrevLogTerm: 1, Leader: []byte("a:1"),
		Entries: []*raft.Log{
			{Index: 5, Term: 2, Type: raft.LogCommand, Data: []byte("x")},
			{Index: 6, Term: 3, Type: raft.LogConfiguration, Data: configuration()},
		}})
}

func servers(s ...raft.Server) []byte {
	return raft.EncodeConfiguration(raft.Configuration{Servers: s})
}

func badConfigurations() map[string][]byte {
	a := raft.Server{ID: "a", Address: "a:1"}
	return map[string][]byte{
		"empty": nil, "garbage": []byte("\xff\x00garbage"), "text": []byte("text"), "torn": configuration()[:10],
		"no servers": servers(), "no voter": servers(raft.Server{ID: "a", Address: "a:1", Suffrage: raft.Nonvoter}),
		"twice": servers(a, a), "same address": servers(a, raft.Server{ID: "b", Address: "a:1"}),
		"no id": servers(a, raft.Server{Address: "b:1"}), "no address": servers(a, raft.Server{ID: "b"}),
		"huge string": append([]byte("\x81\xa7Servers\x91\x81\xa2ID"), 0xdb, 0xff, 0xff, 0xff, 0xff),
		"deep":        append([]byte("\x81\xa7Xervers"), bytes.Repeat([]byte{0x91}, 1<<20)...),
		"suffrage":    servers(a, raft.Server{ID: "b", Address: "b:1", Suffrage: 7}),
	}
}

func badAppends() map[string]*pb.AppendEntriesRequest {
	bad := map[string]*pb.AppendEntriesRequest{"empty": {}}
	add := func(name string, change func(m *pb.AppendEntriesRequest)) {
		m := goodAppend()
		change(m)
		bad[name] = m
	}
	add("no header", func(m *pb.AppendEntriesRequest) { m.RpcHeader = nil })
	add("protocol", func(m *pb.AppendEntriesRequest) { m.RpcHeader.ProtocolVersion = 99 })
	add("long address", func(m *pb.AppendEntriesRequest) { m.RpcHeader.Addr = make([]byte, 1<<20) })
	add("term 0", func(m *pb.AppendEntriesRequest) { m.Term = 0 })
	add("gap after previous", func(m *pb.AppendEntriesRequest) { m.PrevLogEntry = 3 })
	add("previous without term", func(m *pb.AppendEntriesRequest) { m.PrevLogTerm = 0 })
	add("previous above leader", func(m *pb.AppendEntriesRequest) { m.PrevLogTerm = 4 })
	add("gap", func(m *pb.AppendEntriesRequest) { m.Entries[1].Index = 7 })
	add("overflow", func(m *pb.AppendEntriesRequest) { m.PrevLogEntry = 1<<64 - 1; m.Entries[0].Index = 0 })
	add("term goes back", func(m *pb.AppendEntriesRequest) { m.Entries[0].Term, m.Entries[1].Term = 3, 2 })
	add("term above leader", func(m *pb.AppendEntriesRequest) { m.Entries[1].Term = 4 })
	add("entry of term 0", func(m *pb.AppendEntriesRequest) { m.Entries[0].Term = 0 })
	add("type", func(m *pb.AppendEntriesRequest) { m.Entries[0].Type = 99 })
	add("negative type", func(m *pb.AppendEntriesRequest) { m.Entries[0].Type = -1 })
	add("deprecated type", func(m *pb.AppendEntriesRequest) { m.Entries[0].Type = pb.Log_LOG_ADD_PEER_DEPRECATED })
	add("empty entry", func(m *pb.AppendEntriesRequest) { m.Entries[0] = &pb.Log{} })
	for name, c := range badConfigurations() {
		add("configuration: "+name, func(m *pb.AppendEntriesRequest) { m.Entries[1].Data = c })
	}
	return bad
}

func badSnapshots() map[string]*pb.InstallSnapshotRequest {
	bad := map[string]*pb.InstallSnapshotRequest{"empty": {}}
	add := func(name string, change func(m *pb.InstallSnapshotRequest)) {
		m := encodeSnapshotRequest(snapshotRequest("a", 1))
		change(m)
		bad[name] = m
	}
	add("no header", func(m *pb.InstallSnapshotRequest) { m.RpcHeader = nil })
	add("version", func(m *pb.InstallSnapshotRequest) { m.SnapshotVersion = 2 })
	add("size", func(m *pb.InstallSnapshotRequest) { m.Size = -1 })
	add("index", func(m *pb.InstallSnapshotRequest) { m.LastLogIndex = 0 })
	add("term", func(m *pb.InstallSnapshotRequest) { m.LastLogTerm = 3 })
	add("configuration index", func(m *pb.InstallSnapshotRequest) { m.ConfigurationIndex = 10 })
	for name, c := range badConfigurations() {
		add("configuration: "+name, func(m *pb.InstallSnapshotRequest) { m.Configuration = c })
	}
	return bad
}

func TestHeaderMatchesIdentity(t *testing.T) {
	if _, err := validAppend(Identity{From: "a"}, goodAppend()); err != nil {
		t.Error(err)
	}
	if _, err := validAppend(Identity{From: "c"}, goodAppend()); err == nil {
		t.Error("a header with the id of a was accepted from c")
	}
}

// FuzzAppend checks that raft can decode every request that passes validation, and that such
// requests meet raft's assumptions.
func FuzzAppend(f *testing.F) {
	add := func(m *pb.AppendEntriesRequest) {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	add(goodAppend())
	for _, m := range badAppends() {
		add(m)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m := &pb.AppendEntriesRequest{}
		if proto.Unmarshal(b, m) != nil {
			return
		}
		r, err := validAppend(Identity{}, m)
		if err != nil {
			return
		}
		next := r.PrevLogEntry
		for _, l := range r.Entries {
			if next++; l.Index != next {
				t.Fatalf("entry has index %d, want %d", l.Index, next)
			}
			switch l.Type {
			case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
			case raft.LogConfiguration:
				raft.DecodeConfiguration(l.Data)
			default:
				t.Fatalf("type %v", l.Type)
			}
		}
		again, err := validAppend(Identity{}, encodeAppendRequest(r))
		if err != nil || len(again.Entries) != len(r.Entries) || !reflect.DeepEqual(again.RPCHeader, r.RPCHeader) {
			t.Fatalf("changed on the way: %v", err)
		}
	})
}

// TestAbsurdAnswers checks that a response with an absurdly high term does not reach raft, which
// would store that term.
func TestAbsurdAnswers(t *testing.T) {
	bubble(t, func(t *testing.T, n *memnet.Network) {
		a := start(t, n, "a", func(c *setup) { c.Term = func() (uint64, bool) { return 2, true } })
		var term uint64
		b := start(t, n, "b", func(c *setup) {
			c.Handler = handler{
				confirm:   func(context.Context, uint64) (uint64, bool, error) { return term, true, nil },
				readIndex: func(context.Context, uint64) (uint64, uint64, error) { return 1, term, nil },
			}
		})
		consume(t, b, func(rpc raft.RPC) {
			switch cmd := rpc.Command.(type) {
			case *raft.AppendEntriesRequest:
				rpc.Respond(&raft.AppendEntriesResponse{Term: term}, nil)
			case *raft.RequestVoteRequest:
				rpc.Respond(&raft.RequestVoteResponse{Term: term}, nil)
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{Term: term}, nil)
			case *raft.InstallSnapshotRequest:
				io.Copy(io.Discard, rpc.Reader)
				rpc.Respond(&raft.InstallSnapshotResponse{Term: term}, nil)
			default:
				rpc.Respond(nil, fmt.Errorf("%T", cmd))
			}
		})
		for _, c := range []struct {
			term uint64
			ok   bool
		}{{2, true}, {2 + 1<<32, true}, {3 + 1<<32, false}, {1<<64 - 1, false}} {
			term = c.term
			for name, call := range map[string]func() error{
				"heartbeat": func() error {
					return a.AppendEntries("b", "b:1", &raft.AppendEntriesRequest{RPCHeader: header("a"), Term: 2}, &raft.AppendEntriesResponse{})
				},
				"append": func() error {
					return a.AppendEntries("b", "b:1", appendRequest("a", entries(1, 1, 1)), &raft.AppendEntriesResponse{})
				},
				"vote": func() error {
					return a.RequestVote("b", "b:1", &raft.RequestVoteRequest{RPCHeader: header("a"), Term: 2}, &raft.RequestVoteResponse{})
				},
				"pre-vote": func() error {
					return a.RequestPreVote("b", "b:1", &raft.RequestPreVoteRequest{RPCHeader: header("a"), Term: 2}, &raft.RequestPreVoteResponse{})
				},
				"snapshot": func() error {
					return a.InstallSnapshot("b", "b:1", snapshotRequest("a", 1), &raft.InstallSnapshotResponse{}, strings.NewReader("x"))
				},
				"Confirm":   func() error { _, _, err := a.Confirm(t.Context(), "b", "b:1", 2); return err },
				"ReadIndex": func() error { _, _, err := a.ReadIndex(t.Context(), "b", "b:1", 0); return err },
			} {
				if err := call(); (err == nil) != c.ok {
					t.Errorf("%s answers with term %d: %v", name, term, err)
				}
			}
		}
	})
}
