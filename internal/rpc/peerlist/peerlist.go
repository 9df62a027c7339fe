// Package peerlist reads a list of members that is the same on every machine, and finds the entry
// of this machine in it.
//
// It also has the rules for a valid ID and address. The root package applies it to Config.Peers, the
// commands to their flags, and package membership to each member that is added.
package peerlist

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/kv"
)

// Parse reads a list of entries of the form id=host:port. It returns IDs and hosts in lower case.
func Parse(text string) ([]kv.Member, error) {
	entries, err := input.List(text)
	if err != nil {
		return nil, err
	}
	var list []kv.Member
	for _, entry := range entries {
		id, addr, ok := strings.Cut(entry, "=")
		if !ok || id == "" {
			return nil, fmt.Errorf("%q is not id=host:port", entry)
		}
		m := kv.Member{ID: strings.ToLower(input.Bare(id))}
		if m.Addr, err = input.Addr(addr); err != nil {
			return nil, fmt.Errorf("member %s: %w", id, err)
		}
		if i := slices.IndexFunc(list, func(x kv.Member) bool { return x.ID == m.ID || x.Addr == m.Addr }); i >= 0 {
			return nil, fmt.Errorf("%s and %s have the same ID or address", Format(list[i]), Format(m))
		}
		list = append(list, m)
	}
	if len(list) == 0 {
		return nil, errors.New("the list is empty")
	}
	return list, nil
}

// Format is the inverse of Parse.
func Format(list ...kv.Member) string {
	entries := make([]string, len(list))
	for i, m := range list {
		entries[i] = m.ID + "=" + m.Addr
	}
	return strings.Join(entries, ",")
}
