package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/base/secret"
)

func (a *app) issueCommand() *cobra.Command {
	var rights secret.Rights
	var lifetime time.Duration
	var readAll, writeAll bool
	cmd := &cobra.Command{
		Use: "issue NAME", Args: cobra.ExactArgs(1),
		Short: "Issue a credential, which gives a client only some rights",
		Long: `Print a credential. A client uses it in place of the secret, and may do only what the flags grant.
It can never act as a member, administer the cluster, or issue another credential.

This needs the secret, but no connection: the members need not know of it. The name appears in their
logs. To lock it out before it expires, add the name to the file of "replkv serve --refused-credentials".`,
		Example: `  replkv secret issue billing --write billing/ --read config/ --expires 90d > billing.credential
  replkv secret issue monitor --status > monitor.credential
  replkv check --secret-file monitor.credential`,
	}
	flags := cmd.Flags()
	given := secretFlag(flags)
	flags.Lookup("secret-file").Usage = "`file` with the cluster's secret (default $" + secretVariable + ")"
	flags.StringArrayVar(&rights.Read, "read", nil, "allow reading and watching the keys with this `prefix`; repeat it for several")
	flags.StringArrayVar(&rights.Write, "write", nil, "allow reading and writing the keys with this `prefix`; repeat it for several")
	flags.BoolVar(&readAll, "read-all", false, "allow reading and watching all keys")
	flags.BoolVar(&writeAll, "write-all", false, "allow reading and writing all keys")
	flags.BoolVar(&rights.Status, "status", false, "allow reading the status and the list of members")
	durationVar(flags, &lifetime, "expires", secret.DefaultLifetime, "how long the credential is valid")
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		if rights.Read, err = prefixes("read", rights.Read, readAll); err != nil {
			return err
		}
		if rights.Write, err = prefixes("write", rights.Write, writeAll); err != nil {
			return err
		}
		s, err := given()
		switch {
		case err != nil:
			return err
		case s.text == "":
			return badUsage("issuing needs the cluster's secret: give %s", giveSecret)
		case len(rights.Read) == 0 && len(rights.Write) == 0 && !rights.Status:
			return badUsage("the credential would allow nothing: give --read, --write or --status")
		case lifetime < time.Second:
			return badUsage("--expires must be at least 1s")
		}
		authorities, err := s.authorities()
		if err != nil {
			return err
		}
		rights.Name, rights.Expires = args[0], time.Now().Add(lifetime).UTC().Truncate(time.Second)
		text, err := authorities.Issue(rights)
		if err != nil {
			return badUsage("%v", err)
		}
		for _, prefix := range slices.Concat(rights.Read, rights.Write) {
			if strings.Contains(prefix, ",") {
				fmt.Fprintf(a.err, "warning: %q is one prefix, including its comma; for several, repeat --read or --write\n", prefix)
			}
		}
		if a.json {
			return a.printJSON(map[string]any{"credential": text, "name": rights.Name, "expires": rights.Expires})
		}
		if _, err = fmt.Fprintln(a.out, text); err == nil {
			fmt.Fprintf(a.err, "the credential %s expires at %s\n", rights.Name, rights.Expires.Format(time.RFC3339))
		}
		return err
	}
	return cmd
}

// prefixes checks the values of --read or --write. An empty one is refused, because an unset variable would grant all keys.
func prefixes(flag string, given []string, all bool) ([]string, error) {
	for _, prefix := range given {
		switch {
		case prefix == "":
			return nil, badUsage("--%s has an empty prefix; for all keys, give --%[1]s-all", flag)
		case strings.HasPrefix(prefix, "--"):
			return nil, badUsage("--%s needs a prefix, but is followed by %q", flag, prefix)
		case strings.HasSuffix(prefix, "*"):
			return nil, badUsage("--%s takes a prefix, not a pattern: leave out the * of %q, or give --%[1]s-all", flag, prefix)
		}
	}
	if all {
		return []string{""}, nil
	}
	return given, nil
}
