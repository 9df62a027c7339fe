package input

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

var leadingZeros = regexp.MustCompile(`^([+-]?)(?:0_?)+(\d)`)

// Integer reads a whole number. Leading zeros do not make it octal, but the prefixes 0x, 0o and 0b
// select a base.
func Integer(text string) (int64, error) {
	n, err := strconv.ParseInt(leadingZeros.ReplaceAllString(strings.TrimSpace(text), "$1$2"), 0, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, errTooLarge
	case err != nil:
		return 0, notQuantity(text, "a whole number")
	}
	return n, nil
}

var errTooLarge = errors.New("the value is too large")

// ErrNegative is the error of a flag for which a negative value has no meaning.
var ErrNegative = errors.New("the value must not be negative")

// CountFlag is a flag whose value is read by Integer, and must not be negative. It works with
// packages flag and pflag.
type CountFlag[T int | int64] struct{ value *T }

// Count returns a flag that sets *p, which gets a default value.
func Count[T int | int64](p *T, value T) CountFlag[T] {
	*p = value
	return CountFlag[T]{p}
}

// Set reads the flag's value.
func (f CountFlag[T]) Set(text string) error {
	n, err := Integer(text)
	switch {
	case err != nil:
		return err
	case n < 0:
		return ErrNegative
	case int64(T(n)) != n:
		return errTooLarge
	}
	*f.value = T(n)
	return nil
}

func (f CountFlag[T]) String() string {
	if f.value == nil { // package flag asks the zero value
		return "0"
	}
	return strconv.FormatInt(int64(*f.value), 10)
}

// Type names the value in pflag's help.
func (CountFlag[T]) Type() string { return "int" }
