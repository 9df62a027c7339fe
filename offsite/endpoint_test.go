package offsite

import (
	"net/http"
	"strings"
	"testing"
)

func TestAmazonEndpointIsKept(t *testing.T) {
	const (
		plain     = "s3.eu-west-1.amazonaws.com"
		dualStack = "s3.dualstack.eu-west-1.amazonaws.com"
		private   = "bucket.vpce-1a2b.s3.eu-west-1.vpce.amazonaws.com"
	)
	t.Setenv("AWS_ENDPOINT_URL_S3", "")
	for _, c := range []struct{ option, variable, want string }{
		{want: dualStack},
		{option: "https://" + plain, want: plain},
		{variable: "https://" + plain, want: plain},
		{option: "https://s3.amazonaws.com", want: plain},
		{option: "https://" + dualStack, want: dualStack},
		{option: "https://" + private, want: private},
	} {
		t.Setenv("AWS_ENDPOINT_URL", c.variable)
		var host string
		b := stubbed(t, c.option, func(req *http.Request) (*http.Response, error) {
			host = req.URL.Host
			return accept(req)
		})
		must(t, b.Delete(t.Context(), "name"))
		if host != "bucket."+c.want {
			t.Errorf("with the endpoint %q, the request went to %s, want bucket.%s", c.option+c.variable, host, c.want)
		}
	}
}

func TestErrorNamesRegion(t *testing.T) {
	for _, c := range []struct {
		status             int
		body, header, want string
	}{
		{status: 301, body: "<Code>PermanentRedirect</Code>", header: "us-west-2", want: "region=us-west-2"},
		{status: 301, body: "<Code>PermanentRedirect</Code>", want: "region="},
		{status: 400, body: "<Code>AuthorizationHeaderMalformed</Code><Region>us-west-2</Region>", want: "region=us-west-2"},
		{status: 400, body: "<Code>IllegalLocationConstraintException</Code>", want: "region="},
		{status: 400, body: "<Code>AuthorizationHeaderMalformed</Code>"},
		{status: 403, body: "<Code>AccessDenied</Code>", header: "eu-west-1"},
	} {
		b := stubbed(t, "https://s3.test", func(req *http.Request) (*http.Response, error) {
			resp, err := answer(req, c.status, "<Error>"+c.body+"</Error>")
			resp.Header.Set("X-Amz-Bucket-Region", c.header)
			return resp, err
		})
		for name, call := range methods {
			err := call(t.Context(), b)
			if err == nil || !strings.Contains(err.Error(), c.want) || c.want == "" && strings.Contains(err.Error(), "region=") {
				t.Errorf("%s: %s returned %v, want an error with the advice %q", c.body, name, err, c.want)
			}
		}
	}
}
