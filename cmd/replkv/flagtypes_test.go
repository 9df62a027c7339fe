package main

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/replkv/replkv/internal/base/input"
)

// TestEveryDurationAcceptsDays fails for a flag that was added without durationVar.
func TestEveryDurationAcceptsDays(t *testing.T) {
	found := 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			found++
			if err := f.Value.Set("7d"); err != nil || f.Value.String() != "168h0m0s" {
				t.Errorf("%s --%s 7d = %s, %v; want 168h0m0s", cmd.CommandPath(), f.Name, f.Value, err)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	if visit(new(app).root()); found == 0 {
		t.Fatal("found no duration")
	}
}

func TestQuotaAcceptsWhatStatusPrints(t *testing.T) {
	quota := new(app).serveCommand().Flags().Lookup("quota").Value
	if err := quota.Set(input.FormatBytes(8 << 30)); err != nil || quota.String() != "8589934592" {
		t.Fatalf("--quota of 8 GiB = %s, %v; want 8589934592", quota, err)
	}
}
