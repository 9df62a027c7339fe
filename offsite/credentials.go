package offsite

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// credentials returns the source of the credentials. A role sends its requests through transport.
func (o S3Options) credentials(transport http.RoundTripper) (credentials.Provider, error) {
	id := o.AccessKeyID
	secret := o.SecretAccessKey
	token := o.SessionToken
	switch given := id+secret+token != ""; {
	case o.InstanceRole && given:
		return nil, errors.New("give either credentials or InstanceRole")
	case o.CredentialsFile != "" && (o.InstanceRole || given):
		return nil, errors.New("give either a file with credentials or another source of them")
	case o.CredentialsFile != "":
		path := expandHome(o.CredentialsFile)
		_, err := os.Stat(path)
		return credentialsFile(path), err
	case o.InstanceRole:
		return newRole(transport), nil
	case !given:
		id = os.Getenv("AWS_ACCESS_KEY_ID")
		secret = os.Getenv("AWS_SECRET_ACCESS_KEY")
		token = os.Getenv("AWS_SESSION_TOKEN")
	}
	id, secret = strings.TrimSpace(id), strings.TrimSpace(secret)
	if id == "" || secret == "" {
		return nil, errors.New("no credentials: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, name a file, or ask for the instance's role")
	}
	keys := credentials.Value{AccessKeyID: id, SecretAccessKey: secret, SessionToken: strings.TrimSpace(token), SignerType: credentials.SignatureV4}
	return &credentials.Static{Value: keys}, nil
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

// credentialsFile reads its file for every request, which costs little beside the request. So no
// change can be missed.
type credentialsFile string

func (credentialsFile) IsExpired() bool { return true }

func (f credentialsFile) Retrieve() (credentials.Value, error) { return f.RetrieveWithCredContext(nil) }

func (f credentialsFile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	if _, err := os.Stat(string(f)); err != nil {
		return credentials.Value{}, fmt.Errorf("the credentials: %w", err)
	}
	if text, err := os.ReadFile(string(f)); err == nil {
		if v, ok := capitalKeys(string(text), cmp.Or(os.Getenv("AWS_PROFILE"), "default")); ok {
			return v, nil
		}
	}
	v, err := credentials.NewFileAWSCredentials(string(f), "").GetWithContext(cc)
	if err != nil || v.AccessKeyID == "" { // the parser's errors may quote a secret, and minio would go on unsigned without keys
		return v, fmt.Errorf("the file %q has no credentials: it needs [default], or the profile in AWS_PROFILE, with aws_access_key_id and aws_secret_access_key", string(f))
	}
	return v, nil
}

// capitalKeys reads a profile whose keys have capital letters. The tools of AWS accept those, but
// minio does not. Lines before any section belong to the default profile, as in a file of
// environment variables. ok is false for other files.
func capitalKeys(text, profile string) (v credentials.Value, ok bool) {
	v.SignerType = credentials.SignatureV4
	fields := map[string]*string{"aws_access_key_id": &v.AccessKeyID, "aws_secret_access_key": &v.SecretAccessKey, "aws_session_token": &v.SessionToken}
	section := "default"
	for line := range strings.Lines(strings.TrimPrefix(text, "\uFEFF")) {
		line = strings.TrimSpace(comment.ReplaceAllString(line, ""))
		if name, found := strings.CutPrefix(line, "["); found {
			section = strings.TrimPrefix(strings.TrimSpace(strings.TrimSuffix(name, "]")), "profile ")
		} else if i := strings.IndexAny(line, "=:"); i > 0 && section == profile {
			key := strings.TrimSpace(strings.TrimPrefix(line[:i], "export "))
			if field := fields[strings.ToLower(key)]; field != nil {
				*field, ok = strings.Trim(line[i+1:], " \t\"'"), ok || fields[key] == nil
			}
		}
	}
	return v, ok && v.AccessKeyID != "" && v.SecretAccessKey != ""
}

var comment = regexp.MustCompile(`(^|\s)[#;].*`)
