package web

import (
	"net/http"
	"net/url"
	"path"
	"strings"
)

// This file lets applications serve replkv's HTTP handlers below any path.

// MountAnywhere makes mux work behind http.StripPrefix, whether or not the prefix ends with a slash.
// By itself, a ServeMux redirects to paths without the prefix.
func MountAnywhere(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest := r.URL.EscapedPath()
		whole, err := url.ParseRequestURI(r.RequestURI)
		switch {
		case err == nil && rest == "" && !strings.HasSuffix(whole.Path, "/"): // relative links need the slash
			w.Header().Set("Location", "./"+path.Base(whole.EscapedPath())+"/")
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		case err == nil && strings.Contains(rest, "//"):
			r = r.Clone(r.Context())
			r.URL = whole // mux redirects to the cleaned path
		case !strings.HasPrefix(rest, "/"):
			r = r.Clone(r.Context())
			r.URL.Path = "/" + r.URL.Path
			r.URL.RawPath = "/" + rest
		}
		mux.ServeHTTP(w, r)
	})
}
