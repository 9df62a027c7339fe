package lint

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// compiledExamples lists the files that must contain the Go code in the documents, so that this
// code is compiled and run.
var compiledExamples = []string{"example_test.go", "*/example_test.go", "contrib/*/example_test.go", "examples/*/*.go"}

// documents lists the pages of the manual. The names of files in them are checked, too.
var documents = []string{"README.md", ".github/CONTRIBUTING.md", "CHANGELOG.md", "docs/*.md", "docs/internals/*.md"}

// otherPages lists the remaining pages. Their names of files are relative to their own directories.
var otherPages = []string{".github/SECURITY.md", "bench/README.md", "etcd/README.md", "otel/README.md", "contrib/*/README.md", "examples/*/README.md", "tests/*/README.md", "tests/sim/*/README.md"}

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
	for _, name := range glob(t, slices.Concat(documents, otherPages)) {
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

var fileName = regexp.MustCompile("`([A-Za-z0-9_./-]+\\.(?:go|proto|md))`")

// checkFileNames checks that every file that a document names exists. Names are relative to the root of the repository.
func checkFileNames(name, text string, exists func(string) bool) (complaints []string) {
	for _, m := range fileName.FindAllStringSubmatch(text, -1) {
		if !exists(m[1]) {
			complaints = append(complaints, fmt.Sprintf("%s names %s, which does not exist", name, m[1]))
		}
	}
	slices.Sort(complaints)
	return complaints
}

func TestLinksResolve(t *testing.T) {
	for _, name := range glob(t, slices.Concat(documents, otherPages)) {
		report(t, checkLinks(name, func(name string) (string, bool) {
			if info, err := os.Stat(filepath.Join(root, name)); err != nil || info.IsDir() {
				return "", err == nil
			}
			return readFile(t, name), true
		}))
	}
}

var (
	link      = regexp.MustCompile(`\]\(([^)#: ]*)(?:#([^)]*))?\)`)
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	codeBlock = regexp.MustCompile("(?s)```.*?```")
	codeSpan  = regexp.MustCompile("`[^`\n]*`")
	notInIDs  = regexp.MustCompile(`[^\w -]`)
)

// checkLinks checks that each link of a page leads to a file, and to one of its headings if it has an anchor.
func checkLinks(name string, read func(string) (string, bool)) (complaints []string) {
	text, _ := read(name)
	for _, m := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(text, ""), "code"), -1) {
		target, found := text, true
		if m[1] != "" {
			target, found = read(path.Join(path.Dir(name), m[1]))
		}
		if m[2] != "" {
			found = slices.ContainsFunc(heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(target, ""), -1), func(h []string) bool {
				return strings.ReplaceAll(notInIDs.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == m[2]
			})
		}
		if !found {
			complaints = append(complaints, fmt.Sprintf("%s links to %s, which does not exist", name, m[0][2:len(m[0])-1]))
		}
	}
	return complaints
}

func TestManualListsAllPages(t *testing.T) {
	index := readFile(t, "docs/README.md")
	for _, name := range glob(t, documents) {
		target, inDocs := strings.CutPrefix(name, "docs/")
		if !inDocs {
			target = "../" + name
		}
		if path.Base(name) != "README.md" && !strings.Contains(index, "]("+target+")") {
			t.Errorf("docs/README.md does not link to %s", name)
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
	pages := map[string]string{"docs/a.md": "# A\n[x](b.md#the-tx-type) [y](#a) [z](../c.md)", "docs/b.md": "## The `Tx` type\n[x](a.md#b)", "c.md": "[x](b.md)"}
	read := func(name string) (string, bool) { text, ok := pages[name]; return text, ok }
	report(t, checkLinks("docs/a.md", read))
	wantComplaint(t, checkLinks("docs/b.md", read), "links to a.md#b")
	wantComplaint(t, checkLinks("c.md", read), "links to b.md")
}
