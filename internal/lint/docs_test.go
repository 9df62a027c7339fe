package lint

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// compiledExamples lists the files that must contain the Go code in the documents, so that this
// code is compiled and run.
var compiledExamples = []string{"example_test.go", "concurrency/example_test.go", "kv/example_test.go", "queue/example_test.go", "offsite/example_test.go", "examples/embed/main.go", "examples/three/main.go", "examples/recipes/*.go", "replkvtest/example_test.go"}

// withCode lists the documents whose Go code must be compiled.
var withCode = []string{"README.md", "docs/usage.md", "docs/manual-membership.md", "docs/replkvtest.md", "docs/server.md", "docs/recipes.md", "docs/backup.md", "docs/indexes.md", "docs/queue.md"}

// documents lists the pages whose links and names of files are checked.
var documents = []string{"README.md", "CONTRIBUTING.md", "CHANGELOG.md", "docs/*.md", "docs/internals/*.md"}

// glob returns the files that match the patterns. Each pattern must match at least one.
func glob(t *testing.T, patterns []string) (all []string) {
	t.Helper()
	for _, pattern := range patterns {
		names, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("%s: no files, %v", pattern, err)
		}
		all = append(all, names...)
	}
	return all
}

func TestDocumentCode(t *testing.T) {
	var code string
	for _, name := range glob(t, compiledExamples) {
		code += readFile(t, name)
	}
	for _, name := range withCode {
		report(t, checkCode(name, readFile(t, name), code))
	}
}

// checkCode checks that each Go block in a document is part of the compiled code. It ignores
// indentation and empty lines.
func checkCode(name, text, code string) (complaints []string) {
	code = trimLines(code)
	for i, block := range goBlock.FindAllStringSubmatch(text, -1) {
		if !strings.Contains(code, trimLines(block[1])) {
			complaints = append(complaints, fmt.Sprintf("%s: Go block %d is not in %s:\n%s", name, i+1, strings.Join(compiledExamples, " or "), block[1]))
		}
	}
	return complaints
}

var goBlock = regexp.MustCompile("(?s)```go\n(.*?)```")

// trimLines removes indentation and empty lines, so that code can be compared.
func trimLines(s string) string {
	var b strings.Builder
	for line := range strings.Lines(s) {
		if line = strings.TrimSpace(line); line != "" {
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}

func TestDocumentsNameFiles(t *testing.T) {
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(root, filepath.FromSlash(name)))
		return err == nil
	}
	for _, name := range glob(t, documents) {
		report(t, checkFileNames(name, readFile(t, name), exists))
	}
}

var (
	fileName = regexp.MustCompile("`([A-Za-z0-9_./-]+\\.(?:go|proto|md))`")
	linkTo   = regexp.MustCompile(`\]\(([^)#:]+)(?:#[^)]*)?\)`)
)

// checkFileNames checks that every file that a document names or links to exists. Names are
// relative to the root of the repository, but links are relative to the document's directory.
func checkFileNames(name, text string, exists func(string) bool) (complaints []string) {
	for _, m := range fileName.FindAllStringSubmatch(text, -1) {
		if !exists(m[1]) {
			complaints = append(complaints, fmt.Sprintf("%s names %s, which does not exist", name, m[1]))
		}
	}
	for _, m := range linkTo.FindAllStringSubmatch(text, -1) {
		if !exists(filepath.ToSlash(filepath.Join(filepath.Dir(name), m[1]))) {
			complaints = append(complaints, fmt.Sprintf("%s links to %s, which does not exist", name, m[1]))
		}
	}
	slices.Sort(complaints)
	return complaints
}

func TestReadmeListsAllPages(t *testing.T) {
	readme := readFile(t, "README.md")
	for _, name := range glob(t, documents) {
		if name != "README.md" && !strings.Contains(readme, "]("+name+")") {
			t.Errorf("README.md does not link to %s", name)
		}
	}
}

func TestDocumentsPlanted(t *testing.T) {
	readme := "text\n```go\ndb, err := replkv.Open(cfg)\n```\n"
	report(t, checkCode("README.md", readme, "func f() {\n\tdb, err := replkv.Open(cfg)\n}\n"))
	wantComplaint(t, checkCode("README.md", readme, "func f() {\n\tdb := replkv.MustOpen(cfg)\n}\n"), "Go block 1")
	exists := func(name string) bool { return name == "open.go" || name == "docs/guarantees.md" }
	report(t, checkFileNames("docs/a.md", "`open.go` and [what](guarantees.md#x)", exists))
	wantComplaint(t, checkFileNames("docs/a.md", "`close.go`", exists), "names close.go")
	wantComplaint(t, checkFileNames("README.md", "[what](guarantees.md)", exists), "links to guarantees.md")
}
