package offsite

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

func (o S3Options) credentials() (*credentials.Credentials, error) {
	id, secret, token := o.AccessKeyID, o.SecretAccessKey, o.SessionToken
	switch given := id+secret+token != ""; {
	case o.InstanceRole && given:
		return nil, errors.New("give either credentials or InstanceRole")
	case o.CredentialsFile != "" && (o.InstanceRole || given):
		return nil, errors.New("give either a file with credentials or another source of them")
	case o.CredentialsFile != "":
		_, err := os.Stat(o.CredentialsFile)
		return credentials.New(credentialsFile(o.CredentialsFile)), err
	case o.InstanceRole:
		return credentials.NewIAM(""), nil
	case !given:
		id, secret, token = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SESSION_TOKEN")
	}
	if id, secret = strings.TrimSpace(id), strings.TrimSpace(secret); id == "" || secret == "" {
		return nil, errors.New("no credentials: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, name a file, or ask for the instance's role")
	}
	return credentials.NewStaticV4(id, secret, strings.TrimSpace(token)), nil
}

// credentialsFile reads its file for every request, which costs little beside the request. So no change can be missed.
type credentialsFile string

func (credentialsFile) IsExpired() bool { return true }

func (f credentialsFile) Retrieve() (credentials.Value, error) { return f.RetrieveWithCredContext(nil) }

func (f credentialsFile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	if _, err := os.Stat(string(f)); err != nil {
		return credentials.Value{}, fmt.Errorf("the credentials: %w", err)
	}
	v, err := credentials.NewFileAWSCredentials(string(f), "").GetWithContext(cc)
	if err != nil || v.AccessKeyID == "" { // the parser's errors may quote a secret, and minio would go on unsigned without keys
		return v, fmt.Errorf("the file %q has no credentials: it needs [default], or the profile in AWS_PROFILE, with aws_access_key_id and aws_secret_access_key", string(f))
	}
	return v, nil
}
