package offsite

import (
	"os/exec"
	"regexp"
	"strings"

	"gopkg.in/ini.v1"
)

// This file splits the line of a credential_process. Quotes count only around a whole word, or around
// the value after a name and "=", so apostrophes and JSON stay as they are. A backslash is no escape,
// because paths on Windows have those.

const (
	blank  = `\s\v\x85\pZ`
	quoted = `([\w-]+=)?(?:"([^"]*)"|'([^']*)')(?:[` + blank + `]|$)`
	object = `([^"'` + blank + `]*\{[` + blank + `]*".*[}\]])(?:[` + blank + `]|$)` // JSON without quotes around it
)

var (
	word          = regexp.MustCompile(quoted + `|` + object + `|([^` + blank + `]+)`)
	beforeComment = regexp.MustCompile(`^(?:` + quoted + `|[^#;` + blank + `]*(?:[` + blank + `]|$))*[^#;]*`)
)

// processLine returns the credential_process of a profile, with its quotes and without its comment.
// plain is the line as the parser usually returns it, which may end at a "#" or ";" within quotes.
func processLine(text []byte, profile, plain string) string {
	literally := ini.LoadOptions{IgnoreInlineComment: true, PreserveSurroundedQuote: true}
	section := sectionOf(text, profile, literally)
	if plain == "" || section == nil {
		return plain
	}
	whole := section.Key("credential_process").Value()
	if whole == plain || !strings.ContainsAny(whole, `"'`) { // no comment, or no quotes
		return plain
	}
	line := beforeComment.FindString(whole)
	if strings.Contains(line, "%(") { // only plain has the value of a reference such as %(name)s
		return plain
	}
	return line
}

// commandOf returns the program and its arguments.
func commandOf(line string) (command []string) {
	for _, parts := range word.FindAllStringSubmatch(line, -1) {
		if json := parts[4]; json != "" {
			command = append(command, strings.Fields(json)...)
		} else {
			command = append(command, strings.Join(parts[1:], ""))
		}
	}
	if len(command) != 1 || command[0] == line {
		return command
	}
	// Quotes around the whole line may enclose a path with spaces, or a program with its arguments.
	if inner := commandOf(command[0]); len(inner) > 0 {
		if _, err := exec.LookPath(inner[0]); err == nil {
			return inner
		}
	}
	return command
}
