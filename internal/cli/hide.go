package cli

import (
	"strings"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/secret"
)

// HideSecrets prepares a message about a wrong command line for logs. It hides passwords, and each
// argument that may be a cluster's secret.
func HideSecrets(message string, args []string) string {
	for _, arg := range args {
		if _, value, ok := strings.Cut(arg, "="); ok && strings.HasPrefix(arg, "--") {
			arg = value
		} else if strings.HasPrefix(arg, "--") {
			continue
		}
		for _, word := range strings.FieldsFunc(arg, func(r rune) bool { return r == ',' || r <= ' ' }) {
			if len(word) >= secret.MinLength && !strings.ContainsAny(word, ".:") { // unlike most addresses and files
				message = strings.ReplaceAll(message, word, "[hidden]")
			}
		}
	}
	return input.HidePasswords(message)
}
