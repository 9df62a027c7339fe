package dial

import (
	"errors"
	"syscall"
)

// windowsRefused is WSAECONNREFUSED. No other system uses its number.
const windowsRefused = syscall.Errno(10061)

// IsRefused reports whether a machine has answered that nothing listens at the address.
func IsRefused(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, windowsRefused)
}
