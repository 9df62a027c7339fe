package secret

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// Rights are what the holder of a credential may do.
type Rights struct {
	Name    string
	Expires time.Time
	Issued  time.Time // zero in a credential from v0.3.0
	// Read and Write are prefixes of keys. "" stands for all keys. Write includes reading.
	Read, Write []string
	Status      bool
}

// statusOps are the calls that Status allows. None of them returns a key or changes anything.
var statusOps = []string{"Status", "Members", "Revision"}

// Allow returns an error unless the rights cover the access. It does not look at Expires.
func (r *Rights) Allow(a kv.Access) error {
	var prefixes []string
	switch {
	case r.Status && len(a.Ranges) == 0 && slices.Contains(statusOps, a.Op):
		return nil
	case a.Kind == kv.AccessRead:
		prefixes = slices.Concat(r.Read, r.Write)
	case a.Kind == kv.AccessWrite:
		prefixes = r.Write
	case slices.Contains(statusOps, a.Op):
		return fmt.Errorf("the credential %s was issued without --status", r.Name)
	default:
		return fmt.Errorf("the credential %s may not administer the cluster; that needs the secret", r.Name)
	}
	if len(prefixes) == 0 {
		return fmt.Errorf("the credential %s may not %v", r.Name, a.Kind)
	}
	for _, keys := range a.Ranges {
		if !slices.ContainsFunc(prefixes, func(p string) bool { return kv.Prefix(p).Covers(keys) }) {
			// It names no key of the call, because those of a lease are not the caller's to know.
			return fmt.Errorf("the credential %s may %v only below %q", r.Name, a.Kind, prefixes)
		}
	}
	return nil
}

// WhyRefused explains to the holder why a member has closed its connection in the handshake, which
// tells no reason.
func (r *Rights) WhyRefused(now time.Time) string {
	if now.After(r.Expires) {
		return r.Expired().Error()
	}
	return fmt.Sprintf("the member did not accept the credential %s: it may refuse that name, or lack the secret that issued it; its log says why", r.Name)
}

// Expired returns the error for a use after Expires.
func (r *Rights) Expired() error {
	return fmt.Errorf("the credential %s expired at %s", r.Name, r.Expires.UTC().Format(time.RFC3339))
}

// Listed returns the error for a credential whose name is refused.
func (r *Rights) Listed() error {
	return fmt.Errorf("the credential %s is on the list of refused names", r.Name)
}

var notAdmitted = regexp.MustCompile(`the credential \S+ (expired at \S+|is on the list of refused names)$`)

// NotAdmitted reports whether a member's error ends in that of Expired or Listed, which a client
// gets only as text.
func NotAdmitted(err error) bool {
	return errors.Is(err, kv.ErrPermissionDenied) && notAdmitted.MatchString(err.Error())
}

// DefaultLifetime is how long a credential is valid by default.
const DefaultLifetime = 365 * 24 * time.Hour

// Ending reports whether the last tenth of the credential's life has begun.
func (r *Rights) Ending(now time.Time) bool {
	life := DefaultLifetime
	if !r.Issued.IsZero() {
		life = r.Expires.Sub(r.Issued)
	}
	return r.Expires.Sub(now) <= life/10
}

// CheckName returns an error unless name can be that of a credential.
func CheckName(name string) error {
	if name == "" || len(name) > 63 || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789._-") != "" {
		return errors.New("the name of a credential has 1 to 63 characters of a-z, 0-9, '.', '_' and '-'")
	}
	return nil
}

// A certificate has its rights in a URI such as replkv:rights?write=billing%2F&status=true. No
// parameter restricts anything, so a release that does not know one may ignore it. A restriction
// needs a new authority.
const rightsScheme, rightsPath = "replkv", "rights"

func (r *Rights) uri() *url.URL {
	query := url.Values{"read": r.Read, "write": r.Write}
	if r.Status {
		query.Set("status", "true")
	}
	if !r.Issued.IsZero() { // in NotBefore, it would make a member with a slow clock refuse the credential
		query.Set("issued", r.Issued.UTC().Format(time.RFC3339))
	}
	return &url.URL{Scheme: rightsScheme, Opaque: rightsPath, RawQuery: query.Encode()}
}

// IsHolder reports whether a certificate that Authorities.Server has verified is from a holder of
// the secret.
func IsHolder(cert *x509.Certificate) bool { return cert.Issuer.CommonName == membersAuthority }

// RightsOf returns the rights in a certificate that has been verified by Authorities.Server. It
// returns nil for a holder of the secret, who may do everything.
func RightsOf(cert *x509.Certificate) *Rights {
	if IsHolder(cert) {
		return nil
	}
	r := &Rights{Name: cert.Subject.CommonName, Expires: cert.NotAfter}
	for _, u := range cert.URIs {
		if u.Scheme == rightsScheme && u.Opaque == rightsPath {
			query := u.Query()
			r.Read = query["read"]
			r.Write = query["write"]
			r.Status = query.Get("status") == "true"
			r.Issued, _ = time.Parse(time.RFC3339, query.Get("issued"))
		}
	}
	return r
}
