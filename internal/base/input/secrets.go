package input

import "strings"

// Secrets returns the entries of a list of secrets or keys, which commas, spaces or line ends
// separate. Comments begin with #. Errors never quote the text.
func Secrets(text string) (secrets []string, err error) {
	if text, err = Text([]byte(text)); err != nil {
		return nil, err
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "#") {
			line, _, _ = strings.Cut(strings.ReplaceAll(line, "\t", " "), " #")
			entries, _ := List(line) // it fails only for a line without entries
			secrets = append(secrets, entries...)
		}
	}
	return secrets, nil
}

// afterPadding keeps a key in base64 apart from the next one. Secrets ignores spaces around "=".
var afterPadding = strings.NewReplacer("= ", "=, ", "=\t", "=, ")

// Keys is like Secrets, for the keys of package encrypt.
func Keys(text string) ([]string, error) { return Secrets(afterPadding.Replace(text)) }
