package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v2"
	"sigs.k8s.io/yaml"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/cli"
)

// sections maps the keys in the nested parts of etcd's configuration file to flags. All other keys
// have the names of their flags.
var sections = map[string]map[string]string{
	"client-transport-security": {
		"cert-file": "cert-file", "key-file": "key-file", "client-cert-file": "client-cert-file", "client-key-file": "client-key-file",
		"client-cert-auth": "client-cert-auth", "trusted-ca-file": "trusted-ca-file", "auto-tls": "auto-tls",
		"allowed-cn": "client-cert-allowed-cn", "allowed-hostname": "client-cert-allowed-hostname", "crl-file": "client-crl-file",
		"skip-client-san-verification": "peer-skip-client-san-verification",
	},
	"peer-transport-security": {
		"cert-file": "peer-cert-file", "key-file": "peer-key-file", "client-cert-file": "peer-client-cert-file", "client-key-file": "peer-client-key-file",
		"client-cert-auth": "peer-client-cert-auth", "trusted-ca-file": "peer-trusted-ca-file", "auto-tls": "peer-auto-tls",
		"allowed-cn": "peer-cert-allowed-cn", "allowed-hostname": "peer-cert-allowed-hostname", "crl-file": "peer-crl-file",
		"skip-client-san-verification": "peer-skip-client-san-verification",
	},
	"socket-options":   {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
	"discovery-config": {"token": "discovery-token", "client": "discovery-endpoints"},
}

// flagOfKey returns the flag for a key at the top of the file, or "". As in etcd, the settings of a
// section count only there. Those of discovery count anywhere, because a member would bootstrap a
// cluster without them.
func flagOfKey(key string) string {
	if slices.Contains(discoveryFlags, key) {
		return key
	}
	for _, section := range sections {
		if slices.Contains(slices.Collect(maps.Values(section)), key) {
			return ""
		}
	}
	if key == "config-file" || key == "version" || key == "accept-loss" {
		return ""
	}
	return key
}

// readConfigFile sets the flags from etcd's configuration file. Like etcd, it skips unknown keys.
func (o *options) readConfigFile(f *flag.FlagSet, path string) error {
	text, err := input.ReadFile(path)
	if err != nil {
		return err
	}
	raw, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		return cli.WithoutLong(err, text)
	}
	var top map[string]any
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	if decoder.Decode(&top) != nil {
		return errors.New("the file must be in YAML, with lines such as name: a")
	}
	var written map[string]string
	goyaml.Unmarshal([]byte(text), &written) // it fails only for sections and lists, and skips those
	for _, key := range slices.Sorted(maps.Keys(top)) {
		if _, isNumber := top[key].(json.Number); isNumber && slices.Contains(ownFlags, strings.ToLower(key)) {
			top[key] = written[key] // as on the command line; YAML takes 010 for 8, and the timeline 12e3 for 12000
		}
		if err := o.setTopKey(f, strings.ToLower(key), top[key]); err != nil {
			return err
		}
	}
	return nil
}

func (o *options) setTopKey(f *flag.FlagSet, key string, value any) error {
	section, isSection := sections[key]
	nested, isNested := value.(map[string]any)
	switch {
	case value == nil:
		return nil
	case key == "clienttlsinfo" || key == "peertlsinfo": // etcd reads these fields of its own structure
		return fmt.Errorf("%s is not supported, and may restrict who can connect: use client-transport-security and peer-transport-security", key)
	case !isSection:
		return o.setKey(f, key, flagOfKey(key), value)
	case !isNested:
		return fmt.Errorf("%s must contain indented keys", key)
	}
	for _, inner := range slices.Sorted(maps.Keys(nested)) {
		if err := o.setKey(f, key+"."+inner, section[strings.ToLower(inner)], nested[inner]); err != nil {
			return err
		}
	}
	return nil
}

// setKey sets the flag name. An empty value keeps the default.
func (o *options) setKey(f *flag.FlagSet, key, name string, value any) error {
	one := f.Lookup(name)
	if one == nil {
		o.unknown = append(o.unknown, cli.HideLong(key, key))
		return nil
	}
	if client, ok := value.(map[string]any); ok && name == "discovery-endpoints" {
		value = client["endpoints"]
	}
	text := flagText(value)
	if _, isDuration := one.Value.(*input.DurationFlag); isDuration && strings.Trim(text, "0123456789") == "" && text != "" {
		if digits := len(strings.TrimLeft(text, "0")); digits > 0 && digits <= 6 && slices.Contains(ownFlags, name) {
			return fmt.Errorf("%s: %s would be read as nanoseconds: add s, m, h or d", key, text)
		}
		text += "ns" // etcd's unit in the file
	}
	if text == "" {
		return nil
	}
	if err := o.setLoosely(f, name, text); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// flagText returns a value of the file as it would be written in a flag.
func flagText(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case []any:
		words := make([]string, len(v))
		for i := range v {
			words[i] = flagText(v[i])
		}
		return strings.Join(words, ",")
	}
	return fmt.Sprint(value)
}
