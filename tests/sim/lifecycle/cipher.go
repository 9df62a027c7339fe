package lifecycle

import (
	"bytes"
	"io"
)

// maskCipher is an archive.Cipher that inverts all bits, so that nothing can be read without it.
type maskCipher struct{}

func (maskCipher) KeyID() string                               { return "mask" }
func (maskCipher) Encrypt(w io.Writer) (io.WriteCloser, error) { return maskWriter{w}, nil }
func (maskCipher) Decrypt(r io.Reader) (io.Reader, error)      { return maskReader{r}, nil }

type maskWriter struct{ to io.Writer }

func (w maskWriter) Write(p []byte) (int, error) { return w.to.Write(invert(bytes.Clone(p))) }
func (maskWriter) Close() error                  { return nil }

type maskReader struct{ from io.Reader }

func (r maskReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	invert(p[:n])
	return n, err
}

func invert(p []byte) []byte {
	for i := range p {
		p[i] = ^p[i]
	}
	return p
}
