// Package binaries builds the commands under cmd, so that a group can measure other systems without
// importing them.
package binaries

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// Build builds the systems into the directory bin. library is "" or the absolute path of another
// checkout of replkv, for which it uses a changed copy of go.mod. The working directory must be
// that of this module.
func Build(ctx context.Context, bin string, systems []string, library string) error {
	args := []string{"build", "-tags=sqlite", "-o", bin} // see cmd/sqlite/driver.go
	if library != "" {
		for _, name := range []string{"go.mod", "go.sum"} {
			text, err := os.ReadFile(name)
			if err == nil {
				err = os.WriteFile(filepath.Join(bin, name), text, 0o644)
			}
			if err != nil {
				return err
			}
		}
		modfile := "-modfile=" + filepath.Join(bin, "go.mod")
		if err := Run(ctx, "go", "mod", "edit", modfile, "-replace", "github.com/replkv/replkv="+library); err != nil {
			return err
		}
		args = append(args, modfile, "-mod=mod")
	}
	for _, system := range systems {
		args = append(args, "./cmd/"+system)
	}
	return Run(ctx, "go", args...)
}

// Run runs a program with the output of this process.
func Run(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it deletes its data
	cmd.WaitDelay = time.Minute
	return cmd.Run()
}
