package replkvcertmagic

import (
	"context"
	"crypto/tls"
	"path"

	"github.com/caddyserver/certmagic"
)

// The names of files and locks tell who calls, and so whether a call may wait, fail or miss.
// docs/internals/caddy.md has the table.

// These are certmagic's and Caddy's names of locks. If they change, files are written one by one,
// deletions are not guarded, and more calls wait.
const issueLock, ariLock, cleanLock, echLock = "issue_cert_", "ari_", "storage_clean", "ech_rotation"

// lastClean is the file in which certmagic's cleaner notes its latest run.
const lastClean = "last_clean.json"

// handshake returns the handshake that makes a call, or nil.
func handshake(ctx context.Context) *tls.ClientHelloInfo {
	hello, _ := ctx.Value(certmagic.ClientHelloInfoCtxKey).(*tls.ClientHelloInfo)
	return hello
}

// serving reports whether handshakes wait for reads of a name. A false miss is harmless there,
// because certmagic checks again under a lock.
func serving(name string) bool { return within(name, "certificates") || within(name, "ocsp") }

// currentOrNothing reports whether the readers of a file go on after an error, while a reload or a
// request waits for them. An outdated version is worse than the wait: the token of an earlier order
// fails a challenge.
func currentOrNothing(name string) bool {
	return name == lastClean || path.Base(path.Dir(name)) == "challenge_tokens"
}

// listMustWait reports whether an error of List does harm: certmagic would register another
// account, and Caddy would drop its keys for ECH.
func listMustWait(name string) bool { return within(name, "acme") || within(name, "ech") }

// bundle returns the files that belong to the same certificate as name, including name. It returns
// nil for any other file.
func bundle(name string) draft {
	site, _ := path.Match("certificates/*/*/*", name)
	all := draft{sibling(name, ".crt"): nil, sibling(name, ".key"): nil, sibling(name, ".json"): nil}
	if _, ok := all[name]; !ok || (!site && authorityLock(name) == "") {
		return nil
	}
	return all
}

// opensPair reports whether a file is the first of its bundle that is loaded: the key of a site, or
// the certificate of an authority.
func opensPair(name string) bool {
	if authorityLock(name) != "" {
		return path.Ext(name) == ".crt"
	}
	return path.Ext(name) == ".key" && bundle(name) != nil
}
