package bridge

import (
	"context"
	"net"
	"time"

	"github.com/replkv/replkv/internal/base/peerlist"
	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/internal/base/secret"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/codec/command"
)

// This file passes on the rules and helpers that the other modules share with this one.

// These limit the keys of one lease, and their total size.
const (
	MaxLeaseKeys     = command.MaxLeaseKeys2
	MaxLeaseKeyBytes = command.MaxLeaseKeyBytes2
)

// CheckID is peerlist.CheckID.
func CheckID(id string) error { return peerlist.CheckID(id) }

// CheckNewAddr is peerlist.CheckNewAddr.
func CheckNewAddr(addr string, ownDial bool) error { return peerlist.CheckNewAddr(addr, ownDial) }

// TokenHash is secret.TokenHash.
func TokenHash(token string) [16]byte { return secret.TokenHash(token) }

// TokenFor is secret.TokenFor.
func TokenFor(hash [16]byte, guess string) string { return secret.TokenFor(hash, guess) }

// ShellWord is quote.ShellWord.
func ShellWord(s string) string { return quote.ShellWord(s) }

// FirstConn is wait.First for connections.
func FirstConn(ctx context.Context, n int, headStart time.Duration, dial func(ctx context.Context, i int) (net.Conn, error)) (net.Conn, error) {
	return wait.First(ctx, n, headStart, dial)
}
