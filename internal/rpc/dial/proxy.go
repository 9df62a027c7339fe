package dial

import (
	"net/http"
	"net/url"
)

// Proxy returns the host and port of the proxy through which gRPC connects to an address because of
// HTTPS_PROXY, or "".
func Proxy(addr string) string {
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: addr}})
	if err != nil || proxy == nil {
		return ""
	}
	return proxy.Host // without a password
}

// ThroughProxy completes the reason why a connection through a proxy has failed.
func ThroughProxy(proxy, why string) string {
	return "no connection through the proxy " + proxy + ", which HTTPS_PROXY names (" + why + ")"
}

// BypassProxy is the advice for that.
const BypassProxy = "add the members' hosts to NO_PROXY, or unset HTTPS_PROXY"
