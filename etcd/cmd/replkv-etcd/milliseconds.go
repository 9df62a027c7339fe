package main

import (
	"errors"
	"strconv"
	"strings"

	"github.com/replkv/replkv/internal/base/input"
)

// millisecondsFlag is a number of milliseconds, as in etcd. It also accepts a duration with a unit.
type millisecondsFlag int64

func (f *millisecondsFlag) String() string { return strconv.FormatInt(int64(*f), 10) }

func (f *millisecondsFlag) Set(text string) error {
	if n, err := strconv.ParseInt(strings.TrimSpace(text), 0, 32); err == nil {
		*f = millisecondsFlag(n)
		return nil
	}
	d, err := input.Duration(text)
	if d != 0 && d.Milliseconds() == 0 { // 0 would select the default
		return errors.New("the value is below one millisecond")
	}
	*f = millisecondsFlag(d.Milliseconds())
	return err
}
