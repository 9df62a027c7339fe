package input

import (
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strings"
)

// These must not match random text in hex, base32 or either alphabet of base64.
var (
	placeholder = regexp.MustCompile(`^(` + strings.Join([]string{
		`.*\$\{[A-Za-z_][\w.]*([:?-].*)?\}.*`, // ${NAME}, ${NAME:-default}
		`\$(env:)?([A-Z_][A-Z0-9_]*|[a-z_][a-z0-9_]*)`,
		`\$\(.+\)`,
		`%\w+%`,
		`\$?\{\{.+\}\}`,
		`\{(env\.|file\.|\$).+\}`, // Caddy
		`<[\w./:#-]+>`,
		`[a-z][a-z0-9+.-]+://.+`,
		`(file|env|vault|arn):.+`,
	}, "|") + `)$`)
	// A name is short, or has words in one case. List joins two texts in base64 if a space follows
	// the padding.
	assignment = regexp.MustCompile(`^([A-Za-z_][\w.-]{0,21}=[^=]|[A-Z][A-Z0-9]*(_+[A-Z0-9]+)+=|[a-z][a-z0-9]*([_.-][a-z0-9]+)+=[^=])`)
	filePath   = regexp.MustCompile(`^((~|\.\.?|\$\w+|%\w|@)/[\w./-]+|[A-Za-z]:\\[\w.\\-]+|/[\w./-]*\.[\w./-]+)$`)
	// Base64 may begin with a slash, but then has capitals.
	lowerPath = regexp.MustCompile(`^/(run|etc|var|home|root|mnt|opt|srv|tmp|usr|secrets)/[a-z0-9_/-]+$`)
)

// mistake says why an entry is probably not the secret that was meant, or returns "".
func mistake(entry string) string {
	_, missing := os.Stat(entry)
	switch {
	case missing == nil:
		return "is the path of a file, and that file is not read"
	case filePath.MatchString(entry), lowerPath.MatchString(entry):
		return "looks like the path of a file, and no file is read"
	case placeholder.MatchString(entry):
		return "looks like a placeholder that was not replaced"
	case assignment.MatchString(entry):
		return "looks like the assignment of a variable, including its name"
	}
	return ""
}

// WarnOfSecrets logs the entries of a cluster's secret that are paths or placeholders. They must
// still be accepted, because a cluster may depend on them. No warning shows any of the text.
func WarnOfSecrets(log *slog.Logger, text string) {
	entries, _ := Secrets(text) // the caller has parsed it
	warnOf(log, entries, "secret", "or members and clients lose contact", "replace-the-secret")
}

// WarnOfKeys is like WarnOfSecrets, for the keys of package encrypt.
func WarnOfKeys(log *slog.Logger, keys []string) {
	warnOf(log, keys, "encryption key", "or stored values cannot be read", "turn-it-on-or-replace-the-key")
}

func warnOf(log *slog.Logger, entries []string, kind, risk, section string) {
	for i, entry := range entries {
		why := mistake(entry)
		if why == "" || entry == "plain" {
			continue
		}
		log.Warn(fmt.Sprintf("the %s %s: the text itself is the %[1]s, and may be easy to guess", kind, why),
			"entry", fmt.Sprintf("%d of %d", i+1, len(entries)),
			"advice", fmt.Sprintf("if it is in use, do not just correct it, %s. Generate NEW with 'replkv secret', "+
				"and replace it in the steps of docs/security.md#%s, which begin with OLD,NEW, where OLD is the present text", risk, section))
	}
}
