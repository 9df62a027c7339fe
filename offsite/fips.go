package offsite

import (
	"crypto/fips140"
	"crypto/md5"
	"fmt"
	"hash"

	md5simd "github.com/minio/md5-simd"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// checksum is the MD5 of S3's header Content-MD5. It only detects accidental damage, so it is
// exempt from fips140=only.
type checksum struct{ hash.Hash }

func newChecksum() md5simd.Hasher { return checksum{md5.New()} }

func (c checksum) Write(p []byte) (n int, err error) {
	fips140.WithoutEnforcement(func() { n, err = c.Hash.Write(p) })
	return n, err
}

func (c checksum) Sum(b []byte) (sum []byte) {
	fips140.WithoutEnforcement(func() { sum = c.Hash.Sum(b) })
	return sum
}

func (checksum) Close() {}

// minFIPSSecretBytes follows from the 112 bits that FIPS 140 demands of an HMAC key. A
// signature's key has a prefix.
const minFIPSSecretBytes = 112/8 - len("AWS4")

// checkFIPSSecret returns an error for a secret that would make crypto/hmac panic with fips140=only.
func checkFIPSSecret(keys credentials.Value) error {
	if fips140.Enforced() && len(keys.SecretAccessKey) < minFIPSSecretBytes {
		return fmt.Errorf("the secret access key is too short for fips140=only: use one of at least %d characters", minFIPSSecretBytes)
	}
	return nil
}
