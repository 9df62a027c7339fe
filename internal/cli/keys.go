package cli

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/quote"
)

// Keys contains the flags for encryption.
type Keys struct {
	Recipients []string
	Identity   string
}

// Encrypts adds the flag for public keys.
func (k *Keys) Encrypts(f Flags) {
	f.ListVar(&k.Recipients, "encrypt-to", "encrypt with age for these public `keys` (age1...), or for those in these files")
}

// Decrypts adds the flag for a secret key.
func (k *Keys) Decrypts(f Flags) {
	f.StringVar(&k.Identity, "identity", "", "`file` with a secret key of age, for reading what is encrypted")
}

const secretKeyPrefix = "AGE-SECRET-KEY-"

func isSecret(key string) bool { return strings.Contains(strings.ToUpper(key), secretKeyPrefix) }

// Cipher returns nil if no key is given.
func (k *Keys) Cipher(o Offsite) (archive.Cipher, error) {
	var all []string
	for _, word := range k.Recipients {
		keys, err := readKeys(o, "--encrypt-to", word)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(keys, isSecret) {
			return nil, BadUsage("--encrypt-to: %s contains a secret key; give its public key, which age-keygen -y prints", quote.Line(word))
		}
		all = append(all, keys...)
	}
	if k.Identity != "" {
		keys, err := readKeys(o, "--identity", k.Identity)
		if err != nil {
			return nil, err
		}
		if keys = slices.DeleteFunc(keys, func(key string) bool { return !isSecret(key) }); len(keys) == 0 {
			return nil, BadUsage("--identity needs a file with a secret key (%s...), not a public one", secretKeyPrefix)
		}
		all = append(all, keys...)
	}
	if len(all) == 0 {
		return nil, nil
	}
	return o.ParseAge(all...)
}

// readKeys reads a public key, or a file of keys.
func readKeys(o Offsite, flag, word string) (keys []string, err error) {
	if word = input.Bare(word); isSecret(word) {
		return nil, BadUsage("%s: a secret key belongs in a file, because other users can see a command line", flag)
	}
	text, err := input.ReadFile(word)
	if err != nil && !strings.HasPrefix(word, "age1") {
		return nil, BadUsage("%s: %v", flag, err)
	} else if err != nil {
		text = word
	}
	if _, err := o.ParseAge(text); err != nil {
		return nil, fmt.Errorf("%s %s: %w", flag, quote.Line(word), err)
	}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		keys = append(keys, strings.Fields(line)...)
	}
	return keys, nil
}

// ageMagic begins every file that age has encrypted.
const ageMagic = "age-encryption.org/"

// Plain returns the plain text of the file name, which r reads, and whether it is encrypted.
func (k *Keys) Plain(o Offsite, name string, r io.Reader) (_ io.Reader, encrypted bool, err error) {
	head := make([]byte, len(ageMagic))
	n, _ := io.ReadFull(r, head) // the next Read meets the same error
	r = io.MultiReader(bytes.NewReader(head[:n]), r)
	if string(head) != ageMagic {
		return r, false, nil
	}
	if k.Identity == "" {
		return nil, true, BadUsage("%s is encrypted: give --identity", quote.Line(name))
	}
	cipher, err := k.Cipher(o)
	if err != nil {
		return nil, true, err
	}
	if r, err = cipher.Decrypt(r); err != nil {
		return nil, true, fmt.Errorf("%s cannot be decrypted: %w", quote.Line(name), err)
	}
	return r, true, nil
}
