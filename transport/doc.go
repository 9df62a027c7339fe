// Package transport carries hashicorp/raft's RPCs over gRPC, along with other requests between
// members, such as those that forward a batch or ask for a read index.
//
// It speaks the protocol of github.com/Jille/raft-grpc-transport, so an existing cluster that uses
// that module can be migrated one node at a time. It uses only the generated messages from that
// module.
//
// Invariants:
//
//   - Every RPC ends: at its own deadline, when the caller's ctx is done, or on Close. A snapshot may
//     take as long as it needs, provided it keeps making progress.
//   - It works on a plain grpc.NewServer(), with messages of up to MaxMessageBytes.
//   - No message can make raft panic, because validate.go checks every message first.
//   - Heartbeats go through raft's main loop, because raft's fast path for them can decrease the
//     term.
//   - Peers that send no identity are refused, unless Config.Insecure is set.
//
// To read the source, start with config.go and transport.go. Then follow a request through
// append.go, stream.go, peer.go, server.go, server_stream.go, identity.go and validate.go.
//
// A program that calls [New] with Config.Insecure, or uses package memnet, keeps working with the
// next release, or the changelog has the upgrade step. The rest of the API may change in any
// release; see docs/upgrading.md.
package transport
