package queue

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/encrypt"
)

func TestPausesGrowWhileTheKeyIsWrong(t *testing.T) {
	q := Queue[string]{MaxAttempts: 1, Backoff: func(int) time.Duration { return 0 }}
	long := fmt.Errorf("%w: %s", encrypt.ErrWrongKey, strings.Repeat("x", 2*maxErrorBytes))
	for i, err := range []error{long, encrypt.ErrNotEncrypted, RetryAfter(0, encrypt.ErrWrongKey)} {
		var p position
		least := time.Second
		for run := range 100 {
			p.Attempts++
			s := q.setback(p, err, false)
			if s.dead || s.Attempts != 0 || !s.reported || s.Error == "" || len(s.Error) > maxErrorBytes || s.pause < least || s.pause > min(2*least, 10*time.Minute) {
				t.Fatalf("error %d, run %d: %+v", i, run, s)
			}
			least = min(2*least, 10*time.Minute)
			if err := json.Unmarshal(s.setOp("k").Value, &p.history); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestWrongKeyExcusesNoOtherFailure(t *testing.T) {
	last := position{history: history{Attempts: 10}}
	for _, err := range []error{encrypt.ErrChanged, errors.Join(encrypt.ErrWrongKey, encrypt.ErrChanged), errors.Join(encrypt.ErrWrongKey, ErrPermanent)} {
		if s := (Queue[string]{}).setback(last, err, false); !s.dead {
			t.Errorf("setback after %v on the last attempt = %+v, want a dead job", err, s)
		}
	}
}
