package archive

import (
	"context"
	"io"
	"iter"
	"time"
)

// Bucket stores named objects. Names consist of ASCII letters, digits and the characters _ - . and
// /.
//
// The methods are called concurrently, and must return soon after ctx is done. Once Put has
// returned, Get and List must see the object, on every machine. The store retries calls that fail.
// It never puts different content under one name.
//
// If a Bucket also has a method CloseIdleConnections(), like http.Client, the store calls it when
// it closes. A wrapper of a Bucket should pass that call on.
type Bucket interface {
	// Put stores everything that r returns, durably. If r fails, the object must not appear. size
	// is an estimate, which may be a little too low. See also [Upload].
	Put(ctx context.Context, name string, r io.Reader, size int64) error
	// Get opens an object. If it does not exist, the error of Get or of the first Read matches
	// fs.ErrNotExist. If the reader is an io.Seeker, a download that broke off continues with Seek
	// before the first Read.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the objects whose names begin with prefix and are greater than after. Any order
	// works, but that of the names makes deleting cheaper. prefix is empty or ends with a slash.
	// The error matches fs.ErrNotExist only if the whole bucket is missing and Put would create it.
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	// Delete removes an object. It succeeds if there is none.
	Delete(ctx context.Context, name string) error
}

// Upload is the reader that the store passes to Put. The store gives up a Put that does not read
// for a while, so a Bucket that buffers the content should call Progress whenever it has sent a
// part of it.
type Upload interface {
	io.Reader
	Progress()
}

// Object describes an object in a Bucket.
type Object struct {
	Name     string
	Size     int64
	Modified time.Time // by the bucket's clock
}

// Cipher encrypts and decrypts streams. Its methods are called concurrently.
type Cipher interface {
	// Encrypt returns a writer that encrypts to w. Its Close ends the stream, but does not close w.
	Encrypt(w io.Writer) (io.WriteCloser, error)
	// Decrypt returns the plain text of r. It returns an error if it has no key for r.
	Decrypt(r io.Reader) (io.Reader, error)
	// KeyID returns a text that changes with the keys for which Encrypt encrypts. The leader then
	// takes a new base, so that the new keys are enough for a restore. It must not be a secret.
	KeyID() string
}
