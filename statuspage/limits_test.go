package statuspage

import (
	"errors"
	"testing"
	"time"

	"github.com/replkv/replkv/archive"
)

func TestArchiveText(t *testing.T) {
	base := archive.Point{Revision: 900, Time: time.Date(2030, 1, 2, 4, 4, 5, 0, time.FixedZone("", 3600))}
	for want, status := range map[string]archive.Status{
		"none":                            {},
		"written by the leader":           {Enabled: true},
		"no verified base yet; no bucket": {Enabled: true, Uploading: true, Err: errors.New("no bucket")},
		"lags 1.2s, restores up to revision 1,234, newest verified base from 2030-01-02 03:04:05 UTC": {
			Enabled: true, Uploading: true, Lag: 1234 * time.Millisecond, Newest: archive.Point{Revision: 1234}, Base: base},
	} {
		if got := archiveText(status); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
