package input

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// quantity matches a number with its unit at the beginning of a text. The exponent is short,
// because big.Rat would compute any power of ten.
var quantity = regexp.MustCompile(`^((?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d\d?)?)[\s\p{Zs}]*(\pL*)[\s\p{Zs}]*`)

var timeUnits = spellings(map[string]time.Duration{
	"ns": time.Nanosecond, "us µs μs": time.Microsecond, "ms msec millisecond milliseconds": time.Millisecond,
	"s sec secs second seconds": time.Second, "m min mins minute minutes": time.Minute, "h hr hrs hour hours": time.Hour,
	"d day days": 24 * time.Hour, "w week weeks": 7 * 24 * time.Hour,
})

var sizeUnits = spellings(map[string]int64{
	"b byte bytes": 1,
	"k ki kib":     1 << 10, "m mi mib": 1 << 20, "g gi gib": 1 << 30, "t ti tib": 1 << 40, "p pi pib": 1 << 50,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12, "pb": 1e15,
})

func spellings[T ~int64](units map[string]T) map[string]int64 {
	out := map[string]int64{}
	for names, factor := range units {
		for name := range strings.FieldsSeq(names) {
			out[name] = int64(factor)
		}
	}
	return out
}

// Duration accepts what time.ParseDuration does, and also days and weeks, spaces, capital letters
// and the units' names: "7d", "1h 30m", "2 hours". A day has 24 hours.
func Duration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(strings.TrimSpace(text)); err == nil {
		return d, nil
	}
	rest, negative := cutSign(text)
	sum := new(big.Rat)
	for first := true; first || rest != ""; first = false {
		m := quantity.FindStringSubmatch(rest)
		if m == nil {
			return 0, notQuantity(text, "a duration, such as 30s, 10m, 12h or 7d")
		}
		rest = rest[len(m[0]):]
		factor := timeUnits[strings.ToLower(m[2])]
		switch {
		case m[2] == "" && rest != "":
			return 0, notQuantity(text, "a duration, such as 30s, 10m, 12h or 7d")
		case m[2] == "":
			return 0, fmt.Errorf("%s has no unit: add s, m, h or d", m[1])
		case m[2] == "M":
			return 0, errors.New("the unit M could mean minutes or months: use m for minutes, or d for days")
		case factor == 0:
			return 0, fmt.Errorf("%q is not a unit of time: use ms, s, m, h, d or w", m[2])
		}
		sum.Add(sum, times(m[1], factor))
	}
	n, err := whole(sum, negative)
	return time.Duration(n), err
}

// Size returns a number of bytes. kB, MB, GB and so on are powers of 1000. KiB, Ki and K are powers
// of 1024, and so are the other prefixes in these forms. Letter case does not matter.
func Size(text string) (int64, error) {
	rest, negative := cutSign(text)
	m := quantity.FindStringSubmatch(rest)
	if m == nil || len(m[0]) < len(rest) || strings.HasPrefix(strings.ToLower(m[2]), "x") {
		if n, err := Integer(text); err == nil { // 0x4000 or 1_000_000
			return n, nil
		}
		return 0, notQuantity(text, "a size, such as 500MB or 8GiB")
	}
	factor := sizeUnits[strings.ToLower(m[2])]
	if m[2] == "" {
		factor = 1
	}
	bytes := times(m[1], factor)
	switch {
	case factor == 0:
		return 0, fmt.Errorf("%q is not a unit of size: use B, KiB, MiB, GiB, TiB, kB, MB, GB or TB", m[2])
	case factor == 1 && (!bytes.IsInt() || (strings.Contains(m[1], ".") && !strings.ContainsAny(m[1], "eE"))):
		return 0, fmt.Errorf("%s is not a whole number of bytes: add a unit such as GiB, and do not separate thousands", m[1])
	}
	return whole(bytes, negative)
}

func cutSign(text string) (rest string, negative bool) {
	if rest, negative = strings.CutPrefix(strings.TrimSpace(text), "-"); negative {
		return rest, true
	}
	return strings.TrimPrefix(rest, "+"), false
}

func notQuantity(text, want string) error {
	if strings.Contains(text, ",") {
		return fmt.Errorf("the comma in %q is ambiguous: use a point for fractions, and do not separate thousands", text)
	}
	return fmt.Errorf("%q is not %s", text, want)
}

// times multiplies a number that quantity has matched.
func times(number string, factor int64) *big.Rat {
	r, _ := new(big.Rat).SetString(number)
	return r.Mul(r, big.NewRat(factor, 1))
}

func whole(r *big.Rat, negative bool) (int64, error) {
	n := new(big.Int).Quo(r.Num(), r.Denom())
	if negative {
		n.Neg(n)
	}
	if !n.IsInt64() {
		return 0, errTooLarge
	}
	return n.Int64(), nil
}

// DurationFlag is a flag whose value is read by Duration. It works with packages flag and pflag.
type DurationFlag time.Duration

// Set reads the flag's value.
func (f *DurationFlag) Set(text string) error {
	d, err := Duration(text)
	if err == nil {
		*f = DurationFlag(d)
	}
	return err
}

func (f *DurationFlag) String() string {
	if *f == 0 {
		return "0" // the help leaves out this default
	}
	return time.Duration(*f).String()
}

// Type names the value in pflag's help.
func (*DurationFlag) Type() string { return "duration" }

// SizeFlag is a flag whose value is read by Size. It works with packages flag and pflag.
type SizeFlag int64

// Set reads the flag's value.
func (f *SizeFlag) Set(text string) error {
	n, err := Size(text)
	if err == nil {
		*f = SizeFlag(n)
	}
	return err
}

func (f *SizeFlag) String() string { return strconv.FormatInt(int64(*f), 10) }

// Type names the value in pflag's help.
func (*SizeFlag) Type() string { return "size" }
