package main

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/replkv/replkv/internal/input"
)

// durationVar is like flags.DurationVar, but the flag also accepts values such as 7d.
func durationVar(flags *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	flags.Var((*input.DurationFlag)(p), name, usage)
}

// sizeVar adds a flag for a number of bytes, which accepts values such as 8GiB.
func sizeVar(flags *pflag.FlagSet, p *int64, name string, value int64, usage string) {
	*p = value
	flags.Var((*input.SizeFlag)(p), name, usage)
}
