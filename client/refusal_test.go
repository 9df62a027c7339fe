package client

import (
	"errors"
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestWhichRefusalsLast(t *testing.T) {
	down, certificate := &errUnreachable{}, &errUnreachable{refused: true}
	denied, expired := &errUnreachable{refused: true, denied: true}, &errUnreachable{refused: true, denied: true, expired: true}
	type tried = []*errUnreachable
	for name, c := range map[string]struct {
		tried
		endpoints     int
		lasts, denied bool
	}{
		"outage":           {tried{down, down, down}, 3, false, false},
		"one":              {tried{denied, down, down}, 3, false, false},
		"half":             {tried{denied, down}, 2, false, false},
		"majority":         {tried{denied, denied, down}, 3, true, true},
		"one, and expired": {tried{expired, down, down}, 3, true, true},
		"one may accept":   {tried{expired, expired}, 3, false, false},
		"no credential":    {tried{certificate}, 1, true, false},
	} {
		err := unreached(c.tried, c.endpoints)
		if !errors.Is(err, kv.ErrNoLeader) || permanent(err) != c.lasts || errors.Is(err, kv.ErrPermissionDenied) != c.denied || kv.HTTPStatus(err) != 503 {
			t.Errorf("%s: unreached = %#v, want ErrNoLeader with HTTP status 503, permanent = %v, denied = %v",
				name, err, c.lasts, c.denied)
		}
	}
}
