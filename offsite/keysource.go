package offsite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// keySource provides minio with keys. If they come from a file, it reads that for every request,
// which costs little beside the request. So no change can be missed.
//
// minio asks a provider while it holds a mutex, and without the caller's deadline. So keySource only
// hands minio the keys that it already has, and the bucket's calls fetch them with refresh
// beforehand.
type keySource struct {
	options S3Options    // with ~ expanded in CredentialsFile
	client  *http.Client // for requests for keys
	route   route        // as the file had it at first
	cache   atomic.Pointer[keyCache]

	mu   sync.Mutex // is held while cache is replaced; protects text
	text []byte     // the file from which cache was made; nil until it has had credentials
}

// newKeySource reads the file, if there is one, but sends no request. It will send them through
// client.
func newKeySource(o S3Options, client *http.Client) (k *keySource, err error) {
	o.CredentialsFile = expandHome(o.CredentialsFile)
	k = &keySource{options: o, client: client}
	if o.CredentialsFile == "" {
		issue, err := o.issuer(client)
		if err != nil {
			return nil, err
		}
		k.cache.Store(newKeyCache(issue, credentials.Value{}))
		k.route, err = o.route(awsFile{}, nil)
		return k, err
	}
	if o.InstanceRole || o.hasKeys() {
		return nil, errors.New("give either a file with credentials or another source of them")
	}
	text, err := os.ReadFile(o.CredentialsFile)
	if err != nil {
		return nil, err
	}
	if _, k.route, err = k.parse(text); err != nil && !errors.Is(err, errNoKeys) {
		return nil, err
	}
	k.cache.Store(newKeyCache(nil, credentials.Value{})) // followFile replaces it before its first use
	return k, nil
}

// parse returns who signs and where requests go, by the selected profile in the text of the file.
// The route is also valid together with errNoKeys.
func (k *keySource) parse(text []byte) (issue issuer, r route, err error) {
	name := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	if other := os.Getenv("AWS_DEFAULT_PROFILE"); other != "" && other != name { // AWS's tools differ in which variable they prefer
		return nil, r, fmt.Errorf("AWS_DEFAULT_PROFILE is not supported, and names another profile than %q: unset it, and set AWS_PROFILE", name)
	}
	file, err := parseAWSFile(text)
	file.format = formatOf(k.options.CredentialsFile)
	var profile section
	if err == nil {
		profile, err = file.profile(name)
	}
	if err == nil {
		r, err = k.options.route(file, profile)
	}
	if err == nil {
		issue, err = profiles{file: file, route: r, client: k.client}.issuer(name, nil)
	}
	if err != nil {
		return nil, r, fmt.Errorf("the file %q: %w", k.options.CredentialsFile, err)
	}
	return issue, r, nil
}

// refresh returns nil once there are valid keys.
func (k *keySource) refresh(ctx context.Context) error {
	err := k.followFile()
	if err == nil {
		err = k.cache.Load().refresh(ctx)
	}
	if err != nil {
		return fmt.Errorf("get the credentials: %w", err)
	}
	return nil
}

// followFile starts a new cache if the file has changed.
func (k *keySource) followFile() error {
	path := k.options.CredentialsFile
	if path == "" {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	text, err := os.ReadFile(path)
	if err != nil || (k.text != nil && bytes.Equal(text, k.text)) {
		return err
	}
	issue, r, err := k.parse(text)
	if err != nil {
		return err
	}
	if r.s3 != k.route.s3 { // the new keys are meant for another server, which lacks the beginning of the archive
		return fmt.Errorf("the file %q: endpoint_url has changed, but an archive cannot move while it is open: restart the program", path)
	}
	old := k.cache.Load()
	k.text = text
	k.cache.Store(newKeyCache(issue, old.current.Load().value))
	old.stopDetached()
	return nil
}

// IsExpired is always true, so that minio keeps no credentials of its own.
func (*keySource) IsExpired() bool { return true }

func (k *keySource) Retrieve() (credentials.Value, error) {
	keys := k.cache.Load().current.Load().value
	return keys, checkFIPSSecret(keys)
}

func (k *keySource) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}

// renewingTransport keeps the keys fresh during a call with many requests, such as a large upload.
type renewingTransport struct {
	http.RoundTripper
	keys *keySource
}

func (t renewingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	expired := !t.keys.cache.Load().current.Load().valid()
	err := t.keys.refresh(req.Context())
	if err == nil && expired { // minio signs the request again, and retries
		err = errors.New("the credentials expired before the request was sent")
	}
	if err != nil {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, err
	}
	resp, err := t.RoundTripper.RoundTrip(req)
	if err == nil && (resp.StatusCode == http.StatusForbidden || resp.StatusCode == http.StatusBadRequest) { // Amazon's ExpiredToken has status 400
		t.keys.cache.Load().doubt()
	}
	return resp, err
}

// expandHome replaces ~ or ~name at the beginning of a path, unless the file exists as written. No
// shell does so within a URL.
func expandHome(path string) string {
	rest, ok := strings.CutPrefix(filepath.ToSlash(path), "~")
	if _, err := os.Stat(path); !ok || err == nil {
		return path
	}
	name, rest, _ := strings.Cut(rest, "/")
	if name == "" {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	} else if u, err := user.Lookup(name); err == nil {
		return filepath.Join(u.HomeDir, rest)
	}
	return path
}
