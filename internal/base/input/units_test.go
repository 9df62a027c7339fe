package input

import (
	"strings"
	"testing"
	"time"
)

// wantError checks that err contains want.
func wantError(t *testing.T, text string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%q: got error %v, want one with %q", text, err, want)
	}
}

func TestDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "1h30m": 90 * time.Minute, "-1s": -time.Second, "7d": 7 * day, " 7 D ": 7 * day, "1.5d": 36 * time.Hour, "-1d": -day,
		"1d12h": 36 * time.Hour, "2w": 14 * day, "1h 30min": 90 * time.Minute, "2 Hours": 2 * time.Hour, "10S": 10 * time.Second,
		"1\u00a0day": day, "010d": 10 * day, "0d": 0,
	} {
		if got, err := Duration(text); got != want || err != nil {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "not a duration", "d": "not a duration", "30": "no unit", "1h30": "no unit", "1M": "minutes or months", "1y": `"y" is not a unit`,
		"1,5h": "comma", "1:30": "not a duration", "1 000s": "not a duration", "1000000d": "too large", "1d-1h": "not a duration",
	} {
		_, err := Duration(text)
		wantError(t, text, err, want)
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "1048576": 1 << 20, "-1": -1, "0x100": 256, "0xff": 255, "1_000": 1000, "010": 10, "8GiB": 8 << 30, "8 GiB": 8 << 30, "8Gi": 8 << 30,
		"8g": 8 << 30, "8G": 8 << 30, "8GB": 8e9, "8gb": 8e9, "1.5 MiB": 3 << 19, "512 B": 512, "1e+03 KiB": 1000 << 10, "8e9": 8e9,
		"9223372036854775807": 1<<63 - 1,
	} {
		if got, err := Size(text); got != want || err != nil {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "not a size", "GiB": "not a size", "8 gigs": `"gigs" is not a unit`, "1,5GB": "comma", "1,000": "comma", "1.5": "whole number",
		"1.000": "whole number", "1 000": "not a size", "9000000TiB": "too large", "80%": "not a size", "1e999999999": "not a size",
	} {
		_, err := Size(text)
		wantError(t, text, err, want)
	}
}
