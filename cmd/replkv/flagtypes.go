package main

import (
	"cmp"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/replkv/replkv/internal/base/input"
)

// durationVar is like flags.DurationVar, but the flag also accepts values such as 7d.
func durationVar(flags *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	flags.Var((*input.DurationFlag)(p), name, usage)
}

// waitVar is like durationVar, but refuses a negative value. 0 selects the default.
func waitVar(flags *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	flags.Var(waitFlag{(*input.DurationFlag)(p), value}, name, usage)
}

type waitFlag struct {
	*input.DurationFlag
	usual time.Duration
}

func (f waitFlag) Set(text string) error {
	d, err := input.Duration(text)
	if d < 0 {
		return input.ErrNegative
	}
	*f.DurationFlag = input.DurationFlag(cmp.Or(d, f.usual))
	return err
}

// countVar adds a flag for a number that must not be negative. Unlike flags.IntVar, it does not
// read 010 as octal.
func countVar[T int | int64](flags *pflag.FlagSet, p *T, name string, value T, usage string) {
	flags.Var(input.Count(p, value), name, usage)
}

// sharedFlags implements cli.Flags.
type sharedFlags struct{ *pflag.FlagSet }

func (f sharedFlags) DurationVar(p *time.Duration, name string, value time.Duration, usage string) {
	durationVar(f.FlagSet, p, name, value, usage)
}

func (f sharedFlags) CountVar(p *int64, name, usage string) { countVar(f.FlagSet, p, name, 0, usage) }

func (f sharedFlags) ListVar(p *[]string, name, usage string) { f.StringSliceVar(p, name, nil, usage) }

// sizeVar adds a flag for a number of bytes, which accepts values such as 8GiB.
func sizeVar(flags *pflag.FlagSet, p *int64, name string, value int64, usage string) {
	*p = value
	flags.Var((*input.SizeFlag)(p), name, usage)
}

// intSizeVar is like sizeVar, for an int.
func intSizeVar(flags *pflag.FlagSet, p *int, name string, value int, usage string) {
	*p = value
	flags.Var((*intSize)(p), name, usage)
}

type intSize int

func (f *intSize) Set(text string) error {
	var size input.SizeFlag
	err := size.Set(text)
	*f = intSize(min(int64(size), math.MaxInt32))
	return err
}

func (f *intSize) String() string { return new(input.SizeFlag(*f)).String() }
func (f *intSize) Type() string   { return new(input.SizeFlag).Type() }

// listFlag is a list whose entries contain no spaces. The flag may be repeated.
type listFlag struct {
	entries *[]string
	clean   func(string) (string, error) // may be nil
	tls     *bool                        // set if an entry is a URL that asks for TLS; may be nil
	given   bool                         // entries no longer has the default
}

func (f *listFlag) Set(text string) error {
	entries, err := input.List(text)
	for i := 0; i < len(entries) && err == nil && f.clean != nil; i++ {
		entries[i], err = f.clean(entries[i])
	}
	if err != nil {
		return err
	}
	if !f.given {
		*f.entries, f.given = nil, true
	}
	*f.entries = append(*f.entries, entries...)
	if f.tls != nil && input.HasTLSScheme(text) {
		*f.tls = true
	}
	return nil
}

func (f *listFlag) String() string { return strings.Join(*f.entries, ",") }
func (*listFlag) Type() string     { return "list" }

// addrFlag is an address of the form host:port, or "".
type addrFlag struct {
	addr *string
	tls  *bool // as in listFlag
}

func (f addrFlag) Set(text string) (err error) {
	*f.addr = ""
	if text != "" {
		*f.addr, err = input.Addr(text)
	}
	if f.tls != nil && input.HasTLSScheme(text) {
		*f.tls = true
	} else if input.HasTLSScheme(text) {
		return errors.New("this port does not use TLS: write it as host:port")
	}
	return err
}

func (f addrFlag) String() string { return *f.addr }
func (addrFlag) Type() string     { return "address" }

// memberAddr reads a member's address from an argument. An invalid one stays as it is, so that the
// cluster refuses it with its own rule.
func memberAddr(text string) string {
	if addr, err := input.Addr(text); err == nil {
		return addr
	}
	return text
}
