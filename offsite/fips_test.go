package offsite

import (
	"bytes"
	"crypto/fips140"
	"crypto/md5"
	"encoding/base64"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// inFIPSMode returns true in a process with fips140=only. Otherwise it runs the test in such a
// process.
func inFIPSMode(t *testing.T) bool {
	if fips140.Enforced() {
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("with fips140=only: %v\n%s", err, out)
	}
	return false
}

func TestOnlyChecksumIsExemptFromFIPS(t *testing.T) {
	if !inFIPSMode(t) {
		return
	}
	b := stubbed(t, "https://s3.test", func(req *http.Request) (*http.Response, error) {
		if !fips140.Enforced() {
			t.Error("a request is exempt from FIPS 140, want only its checksum to be")
		}
		if req.Method == http.MethodPut {
			content, err := io.ReadAll(req.Body)
			must(t, err)
			var sum [md5.Size]byte
			fips140.WithoutEnforcement(func() { sum = md5.Sum(content) })
			got, err := base64.StdEncoding.DecodeString(req.Header.Get("Content-Md5"))
			if err != nil || !bytes.Equal(got, sum[:]) {
				t.Errorf("the checksum is %x, %v, want %x", got, err, sum)
			}
		}
		return accept(req)
	})
	for name, call := range methods {
		if err := call(t.Context(), b); err != nil {
			t.Errorf("%s returned %v, want nil", name, err)
		}
	}
}

// TestShortSecretInFIPSMode checks that the process survives a key for which crypto/hmac panics.
func TestShortSecretInFIPSMode(t *testing.T) {
	if !inFIPSMode(t) {
		return
	}
	for length, works := range map[int]bool{9: false, 10: true} {
		b, err := S3(S3Options{Bucket: "bucket", Endpoint: "https://s3.test", Region: "r", AccessKeyID: "id",
			SecretAccessKey: strings.Repeat("s", length), Transport: transportFunc(accept)})
		must(t, err)
		if err := b.Delete(t.Context(), "name"); (err == nil) != works {
			t.Errorf("with a secret of %d characters, Delete returned %v, want success = %v", length, err, works)
		}
	}
}
