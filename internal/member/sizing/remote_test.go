package sizing

import "testing"

func TestRemoteSizes(t *testing.T) {
	for _, c := range []struct {
		process     Process
		maxInFlight int64
		want        Remote
	}{
		{Process{Memory: 64 * mib}, 64 * mib, Remote{4 * mib, 4 * mib, 8 * mib, 8 * mib, 4}},
		{Process{Memory: 256 * mib}, 64 * mib, Remote{8 * mib, 4 * mib, 16 * mib, 8 * mib, 4}},
		{Process{Memory: 256 * mib, Limited: true}, 64 * mib, Remote{16 * mib, 8 * mib, 32 * mib, 16 * mib, 8}},
		{Process{Memory: 64 << 30}, 64 * mib, Remote{104 * mib, 32 * mib, 0, 0, 256}},
		{Process{Memory: 64 << 30}, 4 * mib, Remote{104 * mib, 2 * mib, 0, 0, 256}},
	} {
		if got := c.process.Remote(c.maxInFlight); got != c.want {
			t.Errorf("%+v with %d bytes in flight: got %+v, want %+v", c.process, c.maxInFlight, got, c.want)
		}
	}
}
