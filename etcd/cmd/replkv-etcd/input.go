package main

import (
	"cmp"
	"flag"
	"fmt"
	"strings"

	"github.com/replkv/replkv/internal/input"
)

// setFromEnvironment sets a flag from its variable. Some values stay as they are: the members' IDs depend
// on the exact token, as in etcd, and clean needs the literal name and directory.
func setFromEnvironment(f *flag.Flag, value string) error {
	if f.Name == "initial-cluster-token" || f.Name == "name" || f.Name == "data-dir" {
		return f.Value.Set(value)
	}
	if _, isSwitch := f.Value.(interface{ IsBoolFlag() bool }); isSwitch {
		return f.Value.Set(input.Switch(input.Bare(value)))
	}
	return f.Value.Set(input.Bare(value))
}

// clean removes quotes, spaces and empty entries from the flags, and chooses the directory. URLs keep their
// letter case, because the members' IDs depend on it.
func (o *options) clean() (err error) {
	literal := cmp.Or(o.dir, o.name+".etcd")
	o.name = input.Bare(o.name)
	if o.dir, err = input.DataDir(cmp.Or(input.Bare(o.dir), o.name+".etcd"), literal); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	for name, urls := range map[string]*string{"listen-client-urls": &o.listenClient, "advertise-client-urls": &o.advertiseClient,
		"listen-peer-urls": &o.listenPeer, "initial-advertise-peer-urls": &o.advertisePeer, "initial-cluster": &o.cluster} {
		entries, err := input.List(*urls)
		if err != nil {
			return fmt.Errorf("--%s: %w", name, err)
		}
		*urls = joinEntries(entries, name == "initial-cluster")
	}
	o.state, o.compactionMode = strings.ToLower(o.state), strings.ToLower(o.compactionMode)
	return nil
}

// joinEntries joins a list with commas. If the entries are named, a word that is no entry is part of the
// next name, because etcd allows spaces in names.
func joinEntries(entries []string, named bool) string {
	var out strings.Builder
	for i, entry := range entries {
		out.WriteString(entry)
		if last := i == len(entries)-1; !last && named && !strings.ContainsAny(entry, "=:") {
			out.WriteString(" ")
		} else if !last {
			out.WriteString(",")
		}
	}
	return out.String()
}

// sameURL ignores letter case and a slash at the end.
func sameURL(a, b string) bool {
	return strings.EqualFold(strings.TrimSuffix(a, "/"), strings.TrimSuffix(b, "/"))
}
