package offsite

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// explain adds the bucket, and the code by which S3's documentation knows the error.
func (b *s3Bucket) explain(err error) error {
	resp := minio.ToErrorResponse(err)
	switch {
	case errors.Is(err, fs.ErrNotExist): // a local file is missing, but the store would take it for an object or the bucket
		return errors.New(err.Error())
	case resp.Code == "":
		return err
	case wrongRegion(resp):
		return fmt.Errorf("bucket %s: %s: %w (the bucket is in another region: set region=%s in the archive's URL, or S3Options.Region)",
			b.bucket, resp.Code, err, cmp.Or(resp.Region, "NAME"))
	}
	return fmt.Errorf("bucket %s: %s: %w", b.bucket, resp.Code, err)
}

// wrongRegion returns true if a request was sent to, or signed for, another region than the
// bucket's.
func wrongRegion(resp minio.ErrorResponse) bool {
	switch resp.Code {
	case "PermanentRedirect", "IllegalLocationConstraintException", minio.InvalidRegion:
		return true
	case minio.AuthorizationHeaderMalformed: // it has other causes, too
		return resp.Region != ""
	}
	return resp.StatusCode == http.StatusMovedPermanently && resp.Region != ""
}
