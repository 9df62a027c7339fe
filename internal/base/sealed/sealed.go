// Package sealed recognizes the values of package encrypt. It is for the code that has no key, but
// must not take such a value for text or for damage.
package sealed

import (
	"bytes"
	"errors"
	"fmt"
)

// Magic begins every encrypted value. No text in UTF-8 begins with it.
const Magic = "\xffRKE"

// Is reports whether a value is encrypted.
func Is(value []byte) bool { return bytes.HasPrefix(value, []byte(Magic)) }

// Resealer is a codec of package encrypt.
type Resealer interface {
	// Reseal returns a stored value as the first key encrypts it, or nil if it has that key already.
	Reseal(stored []byte) ([]byte, error)
}

// Codec gives a table the plain bytes behind a codec of package encrypt.
type Codec interface {
	Encrypt(plain []byte) []byte
	Decrypt(stored []byte) ([]byte, error)
	// IsJSON reports whether the plain bytes have the default encoding.
	IsJSON() bool
}

// Describe returns what to show in place of an encrypted value.
func Describe(value []byte) string { return fmt.Sprintf("(encrypted, %d bytes)", len(value)) }

// Package encrypt describes these errors.
var (
	ErrWrongKey     = errors.New("wrong encryption key")
	ErrNotEncrypted = errors.New(`the value is not encrypted, and "plain" is not among the keys`)
	ErrChanged      = errors.New("the encrypted value has been changed or cut short")
)

// NeedsOtherKeys reports whether err is the fault of the process's list of keys, so that another
// process may read the value.
func NeedsOtherKeys(err error) bool {
	return errors.Is(err, ErrWrongKey) || errors.Is(err, ErrNotEncrypted)
}

// Refused reports whether err comes from decrypting a value.
func Refused(err error) bool { return NeedsOtherKeys(err) || errors.Is(err, ErrChanged) }

// Decrypted replaces the error of a codec that has got a decrypted value, and may quote it.
func Decrypted(message string, cause error) error { return &decrypted{message, cause} }

// decrypted has no method Unwrap, because error reporters print each error in a chain.
type decrypted struct {
	message string
	cause   error
}

func (d *decrypted) Error() string        { return d.message }
func (d *decrypted) GoString() string     { return d.message }
func (d *decrypted) Is(target error) bool { return errors.Is(d.cause, target) }
func (d *decrypted) As(target any) bool   { return errors.As(d.cause, target) }

// Explain adds ErrWrongKey to a codec's error if the codec has failed on an encrypted value without
// decrypting it.
func Explain(value []byte, err error) error {
	if err == nil || !Is(value) || Refused(err) || errors.As(err, new(*decrypted)) {
		return err
	}
	return fmt.Errorf("%w: the value is encrypted, but the Codec is not one from Cipher.Codec, and has failed: %w", ErrWrongKey, err)
}
