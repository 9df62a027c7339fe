package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/rpc/secret"
)

func (a *app) secretCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "secret [FILE]", Args: cobra.MaximumNArgs(1),
		Short: "Generate a secret for a cluster",
		Long: `Generate a secret for a cluster. Print it, or write it to a new file that only you can read.

Give the same secret to all members and to the commands that manage them, with --secret-file or
in the variable REPLKV_SECRET. Every holder of the secret has full access. Give clients a credential
from "replkv secret issue" instead.

No flag takes the secret itself, because other users can see a process's arguments.`,
		Example: `  replkv secret cluster.secret
  export REPLKV_SECRET=$(replkv secret)`,
		RunE: func(cmd *cobra.Command, args []string) error {
			name := "-"
			if len(args) > 0 && !a.isStdout(input.File(args[0])) {
				name = input.File(args[0])
			}
			switch text := secret.Generate(); {
			case name != "-" && a.isStream(name):
				return a.writeStream(cmd.Context(), name, writing([]byte(text+"\n")))
			case name != "-":
				return writeSecret(name, text)
			default:
				return a.printResult(map[string]string{"secret": text}, text)
			}
		},
	}
	cmd.AddCommand(a.issueCommand())
	return cmd
}

// writeSecret never replaces a file, because that may be the only copy of a cluster's secret.
func writeSecret(name, text string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}

// secretVariable has no flag, because every user of a machine can see the arguments of a process.
const secretVariable = "REPLKV_SECRET"

// giveSecret is part of the advice to a caller without credentials.
const giveSecret = "--secret-file or " + secretVariable

// sharedSecret is the secret or the credential that a command was given.
type sharedSecret struct {
	text   string // "" if there is none
	source string // for errors
	caller secret.Caller
}

// authorities returns an error if s is a credential.
func (s sharedSecret) authorities() (*secret.Authorities, error) {
	a, err := secret.Parse(s.text)
	if err != nil {
		return nil, badUsage("%s: %v", s.source, err)
	}
	return a, nil
}

// secretFlag adds --secret-file. It returns a function that reads the secret. That happens only
// once, because the file may be a pipe.
func secretFlag(flags *pflag.FlagSet) func() (sharedSecret, error) {
	file := flags.String("secret-file", "", "`file` with the cluster's secret, or for clients a credential; enables TLS (default $"+secretVariable+")")
	return sync.OnceValues(func() (s sharedSecret, err error) {
		s = sharedSecret{text: os.Getenv(secretVariable), source: secretVariable}
		if *file != "" {
			s.source = "--secret-file"
			if s.text, err = input.ReadFile(*file); err != nil {
				return s, secretFileError(*file, err)
			}
		} else if s.text == "" {
			return s, nil
		}
		if s.caller, err = secret.ParseCaller(s.text); err != nil {
			return s, badUsage("%s: %v", s.source, err)
		}
		return s, nil
	})
}

// secretFileError leaves out a name that may be the secret itself.
func secretFileError(name string, err error) error {
	_, notSecret := secret.Parse(name)
	if errors.Is(notSecret, secret.ErrCredential) {
		notSecret = nil
	}
	_, noFile := os.Lstat(input.File(name))
	dir := filepath.Dir(input.File(name))
	if _, noDir := os.Stat(dir); notSecret == nil && noFile != nil && !errors.Is(noFile, os.ErrPermission) && (noDir != nil || dir == filepath.Dir(dir)) {
		return badUsage("--secret-file: no such file; the flag takes the name of a file, and %s takes the secret itself", secretVariable)
	}
	return badUsage("--secret-file: %v", err)
}
