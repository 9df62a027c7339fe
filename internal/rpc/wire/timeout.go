package wire

import "github.com/replkv/replkv/kv"

// Timeout is a client's timeout, together with the member's reason why calls wait.
type Timeout struct {
	Reason   string
	NoLeader bool  // whether the error matches kv.ErrNoLeader
	Err      error // matches context.DeadlineExceeded
}

func (t *Timeout) Error() string        { return t.Reason + " (" + t.Err.Error() + ")" }
func (t *Timeout) Unwrap() error        { return t.Err }
func (t *Timeout) Is(target error) bool { return t.NoLeader && target == kv.ErrNoLeader }
