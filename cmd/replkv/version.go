package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/base/version"
)

// addVersion adds the flag --version and the command version.
func (a *app) addVersion(root *cobra.Command) {
	root.Version = version.String()
	root.AddCommand(&cobra.Command{
		Use:     "version",
		Short:   "Print the version of this program",
		Long:    "Print the version of this program. replkv status shows the versions of a cluster's members.",
		Example: "  replkv version",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			platform := runtime.GOOS + "/" + runtime.GOARCH
			report := map[string]string{"version": root.Version, "go": runtime.Version(), "platform": platform}
			return a.printResult(report, fmt.Sprintf("replkv version %s (%s, %s)", root.Version, runtime.Version(), platform))
		},
	})
}
