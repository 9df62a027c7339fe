package replkv

import (
	"log/slog"

	"github.com/replkv/replkv/internal/base/input"
)

// WarnOfPlaceholders logs a warning for each entry of secret and encryptionKeys that is a file's
// path, or a placeholder such as ${NAME}. Either may be empty. No warning shows the text. A nil log
// discards the warnings.
//
// client.Dial and encrypt.New give the same warnings to [slog.Default], so only a program with
// another log needs this call.
func WarnOfPlaceholders(log *slog.Logger, secret, encryptionKeys string) {
	if log == nil {
		return
	}
	input.WarnOfSecrets(log, secret)
	keys, _ := input.Keys(encryptionKeys) // encrypt.New reports a malformed list
	input.WarnOfKeys(log, keys)
}
