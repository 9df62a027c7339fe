package input

import "testing"

func TestCount(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "00": 0, "-0": 0, "020000": 20000, "089": 89, "+010": 10, "0_10": 10, "100": 100, "1_000": 1000,
		" 7 ": 7, "0x10": 16, "0X010": 16, "0o17": 15, "0b11": 3} {
		var got int64
		if err := Count(&got, 5).Set(text); err != nil || got != want {
			t.Errorf("%q is read as %d, want %d: %v", text, got, want, err)
		}
		if got, err := Size(text); err != nil || got != want {
			t.Errorf("the size %q is read as %d, want %d: %v", text, got, want, err)
		}
	}
	for _, text := range []string{"", "-3", "-03", "1.5", "1,000", "0x", "ten", "9223372036854775808"} {
		var got int64
		if err := Count(&got, 5).Set(text); err == nil || got != 5 {
			t.Errorf("%q is read as %d: %v", text, got, err)
		}
	}
}
