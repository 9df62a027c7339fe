package offsite

import (
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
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

const amazon = "https://s3.eu-west-1.amazonaws.com"

func unreachable(*http.Request) (*http.Response, error) {
	return nil, errors.New("network is unreachable")
}

func deny(req *http.Request) (*http.Response, error) {
	return answer(req, http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>")
}

// byName treats Amazon's plain and dual-stack names differently.
func byName(plain, dualStack transportFunc) transportFunc {
	return func(req *http.Request) (*http.Response, error) {
		if strings.Contains(req.URL.Host, ".dualstack.") {
			return dualStack(req)
		}
		return plain(req)
	}
}

func TestAmazonEndpointWorksWithEitherName(t *testing.T) {
	for network, transport := range map[string]transportFunc{
		"only IPv6":                   byName(unreachable, accept),
		"IPv4 is dropped":             byName(silence, accept),
		"a VPC without the internet":  byName(accept, silence),
		"a policy that needs the VPC": byName(accept, deny),
	} {
		t.Run(network, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for name, call := range methods {
					b := stubbed(t, amazon, transport)
					if _, err := timed(t, time.Second, b, call); err != nil {
						t.Errorf("the first %s returned %v, want nil", name, err)
					}
					if took, err := timed(t, time.Second, b, call); err != nil || took > 0 {
						t.Errorf("the second %s returned %v after %v, want nil at once", name, err, took)
					}
				}
			})
		})
	}
}

func TestOutageDoesNotChooseAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var works atomic.Bool
		b := stubbed(t, amazon, byName(func(req *http.Request) (*http.Response, error) {
			if works.Load() {
				return accept(req)
			}
			return silence(req)
		}, deny))
		for name, call := range methods {
			if took, err := timed(t, 5*time.Second, b, call); err == nil || took > 5*time.Second {
				t.Errorf("in the outage, %s returned %v after %v, want an error within 5s", name, err, took)
			}
		}
		works.Store(true)
		if err := b.Delete(t.Context(), "name"); err != nil {
			t.Errorf("after the outage, Delete returned %v, want nil", err)
		}
	})
}

func TestRefusalIsReportedWithOnlyIPv6(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := stubbed(t, amazon, byName(unreachable, deny)).Delete(t.Context(), "name")
		if err == nil || !strings.Contains(err.Error(), "AccessDenied") {
			t.Errorf("Delete returned %v, want AccessDenied", err)
		}
	})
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

func denyListings(req *http.Request) (*http.Response, error) {
	if req.URL.Query().Has("list-type") {
		return deny(req)
	}
	return accept(req)
}

func TestCredentialsThatMayNotList(t *testing.T) {
	for network, transport := range map[string]transportFunc{
		"both names work":            denyListings,
		"only IPv6":                  byName(unreachable, denyListings),
		"IPv4 is dropped":            byName(silence, denyListings),
		"a VPC without the internet": byName(denyListings, silence),
	} {
		t.Run(network, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for _, name := range []string{"Put", "Get", "Delete"} {
					var requests atomic.Int32
					b := stubbed(t, amazon, func(req *http.Request) (*http.Response, error) {
						requests.Add(1)
						if err := req.Context().Err(); err != nil {
							return nil, err
						}
						return transport(req)
					})
					if _, err := timed(t, 5*time.Second, b, methods[name]); err != nil {
						t.Errorf("the first %s returned %v, want nil", name, err)
					}
					requests.Store(0)
					_, err := timed(t, 5*time.Second, b, methods[name])
					if n := requests.Load(); err != nil || n != 1 {
						t.Errorf("the second %s returned %v after %d requests, want nil after 1", name, err, n)
					}
				}
			})
		})
	}
}

func TestRefusalIsReportedIfTheOtherNameIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, transport := range []transportFunc{byName(silence, deny), byName(deny, silence)} {
			took, err := timed(t, time.Hour, stubbed(t, amazon, transport), methods["List"])
			if err == nil || !strings.Contains(err.Error(), "AccessDenied") || took > 10*time.Second {
				t.Errorf("List returned %v after %v, want AccessDenied within 10s", err, took)
			}
		}
	})
}
