package human

import (
	"testing"
	"time"
)

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{Bytes(1023), "1023 B"}, {Bytes(6400 << 10), "6.25 MiB"}, {Bytes(1000 << 20), "0.977 GiB"},
		{Short(59 * time.Second), "59s"}, {Short(47 * time.Hour), "47h"}, {Short(48 * time.Hour), "2d"},
		{Duration(time.Minute), "1 min"}, {Duration(72 * time.Hour), "3 days"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
