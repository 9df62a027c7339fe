package input

import (
	"fmt"
	"time"
)

// FormatBytes formats a size with three digits, such as 6.25 MiB.
func FormatBytes(n int64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	v, unit := float64(n), ""
	for _, unit = range []string{"KiB", "MiB", "GiB", "TiB"} {
		v /= 1 << 10
		if v < 999.5 { // more would be rounded to 1e+03
			break
		}
	}
	return fmt.Sprintf("%.3g %s", v, unit)
}

// FormatShort formats a duration in its largest unit for a table, such as 5m.
func FormatShort(d time.Duration) string { return largest(d, "s", "m", "h", "d") }

// FormatDuration is like FormatShort, but for a sentence, such as 5 min.
func FormatDuration(d time.Duration) string { return largest(d, " s", " min", " h", " days") }

func largest(d time.Duration, seconds, minutes, hours, days string) string {
	unit, name := 24*time.Hour, days
	switch {
	case d < time.Minute:
		unit, name = time.Second, seconds
	case d < time.Hour:
		unit, name = time.Minute, minutes
	case d < 48*time.Hour:
		unit, name = time.Hour, hours
	}
	return fmt.Sprintf("%d%s", d/unit, name)
}
