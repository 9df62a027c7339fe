package offsite

import (
	"bufio"
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// strictListings refuses answers to listings that are something else, such as the page of a proxy.
// minio takes any XML for an empty listing.
type strictListings struct{ http.RoundTripper }

func (s strictListings) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := s.RoundTripper.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusOK || !req.URL.Query().Has("list-type") {
		return resp, err
	}
	body := bufio.NewReader(resp.Body)
	head, _ := body.Peek(body.Size()) // minio meets the same error
	if rootOf(head) != "ListBucketResult" {
		return nil, errors.Join(fmt.Errorf("the answer is no listing: it begins with %.80q", head), resp.Body.Close())
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{body, resp.Body}
	return resp, nil
}

// rootOf returns the name of the first element of an XML document, or "".
func rootOf(head []byte) string {
	for d := xml.NewDecoder(bytes.NewReader(head)); ; {
		token, err := d.Token()
		if start, ok := token.(xml.StartElement); ok || err != nil {
			return start.Name.Local
		}
	}
}
