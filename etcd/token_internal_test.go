package etcd

import (
	"testing"
	"time"

	"github.com/replkv/replkv"
)

// TestCallKeepsTokenOfFormat1 checks that raising the format does not end an open stream or a
// waiting call.
func TestCallKeepsTokenOfFormat1(t *testing.T) {
	format := timedFormat - 1
	e := &expiry{ttl: time.Minute, format: func() replkv.Format { return format }}
	call := e.beginCall(t.Context())
	if !e.admits(call, nil, nil) {
		t.Fatal("the token is refused in format 1")
	}
	format = timedFormat
	if !e.admits(call, nil, nil) {
		t.Error("the open call has lost its token")
	}
	if e.admits(e.beginCall(t.Context()), nil, nil) {
		t.Error("a new call is admitted with a token that cannot expire")
	}
}
