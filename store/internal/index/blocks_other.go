//go:build !unix

package index

func allocate(n int) ([]byte, error) { return make([]byte, n), nil }

func free([]byte) {}
