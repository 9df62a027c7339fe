package offsite

import (
	"net/http"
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
