package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// habits maps our commands to what the users of etcdctl, redis-cli, consul and shells type for them.
var habits = map[string][]string{
	"ls PREFIX":             {"keys", "list", "scan", "dir", "ls -prefix", "ls -recurse", "get -keys", "get -keys-only"},
	"ls --values PREFIX":    {"range", "get -prefix", "get -recurse", "get -recursive", "get -from-key"},
	"get KEY":               {"cat", "read", "exists", "mget", "kv get"},
	"get KEY --revision N":  {"get -rev"},
	"set KEY VALUE":         {"write", "mset", "kv put"},
	"set KEY VALUE --ttl D": {"setex", "psetex", "expire", "lease", "set -lease"},
	"add KEY N":             {"incr", "incrby", "inc", "increment", "decr", "decrby"},
	"del KEY":               {"rm", "remove", "unlink", "unset", "kv delete"},
	"del --prefix PREFIX":   {"del -recurse", "del -recursive"},
	"watch PREFIX":          {"subscribe", "monitor", "watch -prefix"},
	"export PREFIX":         {"dump", "kv export", "export -prefix"},
	"import FILE":           {"kv import"},
	"check":                 {"endpoint", "health", "ping"},
	"status":                {"endpoint status", "info", "alarm"},
	"backup FILE":           {"snapshot", "save", "bgsave"},
	"restore FILE":          {"snapshot restore"},
	"verify FILE":           {"snapshot status", "snapshot inspect"},

	"set KEY VALUE --if-absent":                     {"setnx"},
	"export 'KEY*', which shows the remaining time": {"ttl", "pttl", "lease timetolive"},
}

// ourCommand returns the command for the first of the spellings that is a habit, or "".
func ourCommand(spellings ...string) string {
	for _, typed := range spellings {
		for ours, theirs := range habits {
			if slices.Contains(theirs, strings.ToLower(typed)) {
				return "replkv " + ours
			}
		}
	}
	return ""
}

// whatToType returns what to type in place of an unknown command or flag, or "".
func whatToType(cmd *cobra.Command, args []string, err error) string {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		ours := ourCommand(commandName(cmd)+" -"+unknown.GetSpecifiedShortnames(), commandName(cmd)+" -"+unknown.GetSpecifiedName())
		if ours == "" && takesText(cmd) {
			return "if that is a key or a value, put the flags first, and -- before the key"
		}
		return ours
	}
	var word string
	if _, other := fmt.Sscanf(err.Error(), "unknown command %q", &word); other != nil || cmd.HasParent() { // cobra has no type for it
		return ""
	}
	var spellings []string
	for _, later := range args[slices.Index(args, word)+1:] {
		spellings = append(spellings, word+" "+later)
	}
	if ours := ourCommand(append(spellings, word)...); ours != "" {
		return ours
	}
	var similar []string
	for _, name := range cmd.SuggestionsFor(word) {
		if strings.EqualFold(name, word) {
			return "replkv " + name
		}
		if name != "del" || strings.HasPrefix(strings.ToLower(word), "d") { // most short words are only two letters away
			similar = append(similar, "replkv "+name)
		}
	}
	return strings.Join(similar, ", or ")
}

// hintAtPattern explains why a prefix that looks like a pattern may match nothing.
func (a *app) hintAtPattern(prefix string) {
	if i := strings.IndexAny(prefix, "*?["); i >= 0 {
		fmt.Fprintf(a.err, "hint: a prefix is not a pattern, so %c matches only itself; try the prefix %q\n", prefix[i], prefix[:i])
	}
}
