package offsite

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The store takes fs.ErrNotExist for a missing object or an unused bucket.
func TestMissingCredentialsAreNoMissingObject(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, nil, 0o600))
	b, err := S3(S3Options{Bucket: "bucket", Endpoint: "http://s3.test", Region: "r", CredentialsFile: keys, Transport: transportFunc(silence)})
	must(t, err)
	must(t, os.Remove(keys))
	for name, call := range methods {
		if err := call(t.Context(), b); err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), keys) {
			t.Errorf("%s: got %v, want an error that names the file and is not fs.ErrNotExist", name, err)
		}
	}
}
