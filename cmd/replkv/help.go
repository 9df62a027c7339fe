package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagGroup is a heading in the help, and its flags in the order of their importance.
type flagGroup struct{ title, flags string }

var serveFlagGroups = []flagGroup{
	{"Most members need only these", "dir peers join voters secret-file id config"},
	{"Addresses", "addr listen http cluster-token"},
	{"Monitoring", "metrics status-page status-keys log-level"},
	{"Continuous backup", "archive encrypt-to archive-retention archive-max-loss archive-restore identity timeline archive-unencrypted"},
	{"Access", "refused-credentials ca cert key client-ca operators crl insecure"},
	{"Membership and maintenance", "zone avoid-leading replace-after auto-upgrade scrub-interval"},
	{"History and limits", "history history-revisions compaction-interval quota max-key max-value max-txn-ops max-watches long-leases"},
	{"Tuning", "cache election-timeout request-timeout write-deadline max-in-flight trailing-log snapshot-log snapshot-rate"},
}

// helpWidth is where the descriptions of grouped flags are wrapped.
const helpWidth = 110

// groupFlags makes the help of cmd list its flags under headings. Those without a group come last.
func groupFlags(cmd *cobra.Command, groups []flagGroup) {
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		var out strings.Builder
		fmt.Fprintf(&out, "Usage:\n  %s\n\nExamples:\n%s\n", cmd.UseLine(), cmd.Example)
		listed := map[string]bool{}
		section := func(title string, names []string) {
			set := pflag.NewFlagSet("", pflag.ContinueOnError)
			set.SortFlags = false
			for _, name := range names {
				if !listed[name] {
					set.AddFlag(cmd.Flag(name))
					listed[name] = true
				}
			}
			fmt.Fprintf(&out, "\n%s:\n%s", title, set.FlagUsagesWrapped(helpWidth))
		}
		for _, g := range groups {
			section(g.title, strings.Fields(g.flags))
		}
		var all []string
		for _, set := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
			set.VisitAll(func(f *pflag.Flag) { all = append(all, f.Name) })
		}
		section("Other flags", all)
		_, err := fmt.Fprint(cmd.OutOrStderr(), out.String())
		return err
	})
}

// nameArguments makes cmd and its subcommands say which arguments are missing. Their names are the
// words of Use in capitals.
func nameArguments(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		nameArguments(sub)
	}
	check := cmd.Args
	if check == nil {
		return
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		var required []string
		words := strings.Fields(cmd.Use)
		for i, word := range words[1:] {
			if isValue := strings.HasPrefix(words[i], "--") && words[i] != "--"; word[0] >= 'A' && word[0] <= 'Z' && !isValue {
				required = append(required, strings.TrimSuffix(word, "..."))
			}
		}
		if err != nil && len(args) < len(required) {
			return fmt.Errorf("missing %s; the command is: %s %s", strings.Join(required[len(args):], " and "), cmd.Parent().CommandPath(), cmd.Use)
		}
		if err != nil && strings.HasPrefix(err.Error(), "accepts ") { // cobra's text for a wrong count
			return fmt.Errorf("too many arguments; the command is: %s %s", cmd.Parent().CommandPath(), cmd.Use)
		}
		return err
	}
}
