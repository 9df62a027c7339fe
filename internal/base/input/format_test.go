package input

import (
	"testing"
	"time"
)

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{FormatBytes(1000<<20 - 1), "0.977 GiB"},
		{FormatBytes(1023), "1023 B"}, {FormatBytes(6400 << 10), "6.25 MiB"}, {FormatBytes(1000 << 20), "0.977 GiB"},
		{FormatShort(59 * time.Second), "59s"}, {FormatShort(47 * time.Hour), "47h"}, {FormatShort(48 * time.Hour), "2d"},
		{FormatDuration(time.Minute), "1 min"}, {FormatDuration(72 * time.Hour), "3 days"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
