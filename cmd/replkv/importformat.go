package main

import (
	"errors"
	"regexp"
	"strings"
)

// importFormat is the value of import's flag --format.
type importFormat string

const (
	formatOwn    importFormat = "replkv"
	formatConsul importFormat = "consul"
	formatEtcd   importFormat = "etcd"
)

func (f importFormat) String() string { return string(f) }
func (importFormat) Type() string     { return "string" }

func (f *importFormat) Set(text string) error {
	switch format := importFormat(strings.ToLower(strings.TrimSpace(text))); format {
	case formatOwn, formatConsul, formatEtcd:
		*f = format
	case "etcdctl":
		*f = formatEtcd
	default:
		return errors.New("the formats are replkv, consul and etcd")
	}
	return nil
}

// source returns the command that prints the format.
func (f importFormat) source() string {
	switch f {
	case formatConsul:
		return "consul kv export"
	case formatEtcd:
		return "etcdctl get -w json"
	}
	return "replkv export"
}

// needed returns the error for an input in this format, if --format names another.
func (f importFormat) needed() error {
	return badUsage("this looks like the output of %q; give --format %s", f.source(), f)
}

// format returns the format that the names of an entry's fields point to, or "". They must be in lower case.
func (o jsonFields) format() importFormat {
	switch {
	case o.has("revision"), o.has("keybase64"), o.has("valuebase64"):
		return formatOwn
	case o.has("flags"):
		return formatConsul
	case o.has("create_revision"), o.has("mod_revision"), o.has("kvs"):
		return formatEtcd
	}
	return ""
}

// inputHead keeps the first bytes that are written to it.
type inputHead []byte

func (h *inputHead) Write(p []byte) (int, error) {
	const most = 1 << 10
	*h = append(*h, p[:min(len(p), most-len(*h))]...)
	return len(p), nil
}

// etcdResponse recognizes etcdctl's output by its head, even if it is indented or too long for a line.
var etcdResponse = regexp.MustCompile(`"kvs"\s*:\s*\[`)
