package main

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/replkv/replkv/tools/internal/repo"
)

// exitProbes lists command lines that need no cluster. Their exit codes must stay the same.
var exitProbes = map[string][]string{
	"replkv":      {"--help", "--version", "--no-such-flag", "no-such-command", "get", "verify no-such-file", "serve --log-level wrong"},
	"replkv-etcd": {"--help", "--version", "--no-such-flag", "no-such-command", "import", "--log-level wrong"},
}

// commandFacts builds the commands, and adds their subcommands, flags and exit codes.
func commandFacts(t tree, f facts) error {
	for _, c := range repo.Commands {
		if !t.has(c.Module) {
			continue
		}
		p := program{filepath.Join(t.work, c.Name)}
		if _, err := t.goIn(c.Dir, "build", "-ldflags=-s -w", "-o", p.file, "."); err != nil {
			return err
		}
		if err := p.helpFacts(f); err != nil {
			return err
		}
		for _, args := range exitProbes[c.Name] {
			_, code, err := p.run(strings.Fields(args)...)
			if err != nil {
				return err
			}
			f.add(exitCode(c.Name, strconv.Itoa(code)), "exit code %d of %s %s", code, c.Name, args)
		}
		if err := exitConstants(filepath.Join(t.dir, c.Dir), c.Name, f); err != nil {
			return err
		}
	}
	return nil
}

func exitCode(command, code string) subject {
	return subject{name: command + " exit code " + code}
}

type program struct{ file string }

func (p program) run(args ...string) (output string, code int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.file, args...)
	cmd.Dir, cmd.Env = filepath.Dir(p.file), []string{} // variables would set flags
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return string(out), exit.ExitCode(), nil
	}
	return string(out), 0, err
}

// helpFacts adds what the help of a command and of its subcommands lists. So a flag that the help
// hides counts as removed.
func (p program) helpFacts(f facts, path ...string) error {
	name := strings.Join(append([]string{filepath.Base(p.file)}, path...), " ")
	help, _, err := p.run(append(slices.Clone(path), "--help")...)
	if err != nil {
		return err
	}
	subcommands, err := parseHelp(name, help, f)
	for _, sub := range subcommands {
		err = errors.Join(err, p.helpFacts(f, append(slices.Clone(path), sub)...))
	}
	return err
}

var (
	cobraFlag      = regexp.MustCompile(`^  (?:(-\w), |    )(--[\w-]+)( \S)?`)
	standardFlag   = regexp.MustCompile(`^  -([\w-]+)( \S)?`)
	subcommandLine = regexp.MustCompile(`^  ([a-z][\w-]*) `)
)

// parseHelp reads the help that cobra or package flag prints, and returns the subcommands.
func parseHelp(name, help string, f facts) (subcommands []string, err error) {
	withValue := map[bool]string{true: " VALUE"}
	parent := name[:max(0, strings.LastIndex(name, " "))]
	section := ""
	flags := 0
	flag := func(spelling string) subject {
		about := subject{
			name:   name + " " + spelling,
			owners: []string{name},
		}
		if section == "Global Flags:" {
			about.owners = append(about.owners, parent+" "+spelling)
		}
		return about
	}
	for line := range strings.SplitSeq(help, "\n") {
		switch {
		case section == "" && !strings.HasPrefix(line, "Usage"): // the description
		case line != "" && line[0] != ' ':
			section = line
		case section == "Usage:" || section == "Examples:":
		case section == "Aliases:":
			for alias := range strings.FieldsSeq(strings.ReplaceAll(line, ",", " ")) {
				if other := parent + " " + alias; other != name {
					f.add(subject{name: other, owners: []string{name}}, "command %s under the name %s", name, alias)
				}
			}
		case strings.HasSuffix(section, "Flags:") || cobraFlag.MatchString(line): // serve has headings of its own
			if m := cobraFlag.FindStringSubmatch(line); m != nil {
				flags++
				f.add(flag(m[2]), "flag %s %s%s", name, m[2], withValue[m[3] != ""])
				if m[1] != "" {
					short := flag(m[1])
					short.owners = append(short.owners, name+" "+m[2])
					f.add(short, "flag %s %s for %s", name, m[1], m[2])
				}
			}
		case strings.HasPrefix(section, "Usage of "):
			if m := standardFlag.FindStringSubmatch(line); m != nil {
				flags++
				f.add(flag("--"+m[1]), "flag %s --%s%s", name, m[1], withValue[m[2] != ""])
			}
		default:
			if m := subcommandLine.FindStringSubmatch(line); m != nil {
				f.add(subject{name: name + " " + m[1], owners: []string{name}}, "command %s %s", name, m[1])
				subcommands = append(subcommands, m[1])
			}
		}
	}
	if flags == 0 {
		return nil, fmt.Errorf("found no flags in the help of %s:\n%s", name, help)
	}
	return subcommands, nil
}

// exitConstants adds the constants in a command's source whose names begin with "exit". They cover
// the exit codes that only a cluster can cause.
func exitConstants(dir, name string, f facts) error {
	files, err := parseSources(dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		for node := range ast.Preorder(file) {
			decl, ok := node.(*ast.GenDecl)
			if !ok || decl.Tok != token.CONST {
				continue
			}
			for _, spec := range decl.Specs {
				spec := spec.(*ast.ValueSpec)
				for i, value := range spec.Values {
					if strings.HasPrefix(spec.Names[i].Name, "exit") {
						code := types.ExprString(value)
						f.add(exitCode(name, code), "exit code %s = %s of %s", spec.Names[i], code, name)
					}
				}
			}
		}
	}
	return nil
}

// parseSources parses the Go files in dir, except the tests.
func parseSources(dir string) (files []*ast.File, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), ".go") || strings.HasSuffix(entry.Name(), "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, entry.Name()), nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}
