package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/replkv/replkv/internal/base/input"
)

// numberVar adds a flag that reads a number as etcd does, including octal ones, but whose errors
// name their cause.
func numberVar[T int | uint](f *flag.FlagSet, p *T, name string, value T, usage string) {
	*p = value
	f.Var(numberFlag[T]{p}, name, usage)
}

type numberFlag[T int | uint] struct{ value *T }

func (f numberFlag[T]) Set(text string) error {
	text = strings.TrimSpace(text)
	if n, err := strconv.ParseUint(text, 0, strconv.IntSize); err == nil && T(n) >= 0 {
		*f.value = T(n)
		return nil
	}
	n, err := strconv.ParseInt(text, 0, strconv.IntSize)
	switch {
	case err != nil:
		_, err = input.Integer(text)
		return cmp.Or(err, errors.New("the value is too large, or has a leading zero and is not octal"))
	case n < 0 && T(n) > 0:
		return input.ErrNegative
	}
	*f.value = T(n)
	return nil
}

func (f numberFlag[T]) String() string {
	if f.value == nil { // package flag asks the zero value
		return "0"
	}
	return fmt.Sprint(*f.value)
}
