package offsite

import (
	"cmp"
	"crypto/sha1"
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/archive"
)

// cloud is a mock of S3, STS, the sign-on portal and a container's agent. It answers for every host
// in this process, so no request opens a socket.
type cloud struct {
	requests []string // in the forms that RoundTrip shows
	refusal  int      // the status with which S3 refuses the keys, or 0
}

var signer = regexp.MustCompile(`Credential=([^/]*)/\d+/([^/]*)/`)

func (c *cloud) RoundTrip(req *http.Request) (*http.Response, error) {
	var signed string
	if parts := signer.FindStringSubmatch(req.Header.Get("Authorization")); parts != nil {
		signed = " by " + parts[1] + strings.TrimSuffix("+"+req.Header.Get("X-Amz-Security-Token"), "+") + " in " + parts[2]
	}
	expiry := time.Now().Add(time.Hour)
	switch {
	case req.Method == http.MethodPost:
		if err := req.ParseForm(); err != nil {
			return nil, err
		}
		form := req.PostForm
		role := path.Base(form.Get("RoleArn"))
		details := strings.Fields(fmt.Sprintln(form.Get("RoleSessionName"), form.Get("ExternalId"), form.Get("DurationSeconds"), form.Get("WebIdentityToken")))
		c.requests = append(c.requests, fmt.Sprintf("%s %s %s%s", req.URL.Host, role, details, signed))
		if role == "forbidden" {
			return answer(req, http.StatusForbidden, "<Error><Code>AccessDenied</Code><Message>No.\nhunter2</Message></Error>")
		}
		return answer(req, http.StatusOK, fmt.Sprintf(`<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials>`+
			`<AccessKeyId>%s</AccessKeyId><SecretAccessKey>hunter2</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>`+
			`</Credentials></%[1]sResult></%[1]sResponse>`, form.Get("Action"), role, expiry.Format(time.RFC3339)))
	case req.URL.Path == "/federation/credentials":
		c.requests = append(c.requests, fmt.Sprint(req.URL.Host, " ", req.URL.RawQuery, " ", req.Header.Get("x-amz-sso_bearer_token")))
		return answer(req, http.StatusOK, fmt.Sprintf(`{"roleCredentials":{"accessKeyId":"sso","secretAccessKey":"s","expiration":%d}}`, expiry.UnixMilli()))
	case req.URL.Host == agentHost && req.URL.Path == "/latest/meta-data/iam/security-credentials/":
		return answer(req, http.StatusOK, "machine")
	case req.URL.Host == agentHost:
		return answer(req, http.StatusOK, fmt.Sprintf(`{"Code":"Success","AccessKeyID":"agent","SecretAccessKey":"s","Expiration":%q}`, expiry.Format(time.RFC3339)))
	case req.Method == http.MethodDelete:
		c.requests = append(c.requests, req.URL.Host+signed)
	}
	switch c.refusal {
	case http.StatusForbidden:
		return answer(req, c.refusal, "<Error><Code>InvalidAccessKeyId</Code></Error>")
	case http.StatusBadRequest:
		return answer(req, c.refusal, "<Error><Code>ExpiredToken</Code></Error>")
	}
	return accept(req)
}

// inEmptyHome removes all variables of AWS, and changes to a new home directory.
func inEmptyHome(t *testing.T) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") || name == "SSL_CERT_FILE" {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Chdir(home)
}

func writeFile(t *testing.T, name, text string) {
	must(t, os.MkdirAll(filepath.Dir(name), 0o700))
	must(t, os.WriteFile(name, []byte(text), 0o600))
}

func (c *cloud) open(t *testing.T, text string) (archive.Bucket, error) {
	writeFile(t, "config", text)
	return S3(S3Options{Bucket: "bucket", CredentialsFile: "config", Transport: c})
}

const (
	userKeys = "aws_access_key_id = user\naws_secret_access_key = hunter2\n"
	onServer = "[default]\nendpoint_url = http://s3.test\nregion = r\n"
	onAmazon = "[default]\nregion = eu-west-1\n"
	roleLine = "role_arn = arn:aws:iam::1:role/backup\n"
	ofUser   = "source_profile = user\n[user]\n" + userKeys
)

func TestProfiles(t *testing.T) {
	const asRole = "; s3.test by backup+t in r"
	const atAmazon = "bucket.s3.dualstack.eu-west-1.amazonaws.com by backup+t in eu-west-1"
	const signOn = "sso_account_id = 1\nsso_role_name = R\n"
	for name, c := range map[string]struct {
		file    string
		env     string
		want    string // the requests
		refusal string
	}{
		"keys":           {file: onServer + userKeys + "mfa_serial = unused\n", want: "s3.test by user in r"},
		"older token":    {file: onServer + userKeys + "aws_security_token = t\n", want: "s3.test by user+t in r"},
		"both headers":   {file: "[default]\n" + userKeys + "[profile  default]\nregion = r\nendpoint_url = http://s3.test\n", want: "s3.test by user in r"},
		"dot":            {file: "[prod]\n" + userKeys + "[prod.backup]\nregion = r\n", env: "AWS_PROFILE=prod.backup", refusal: "aws_access_key_id"},
		"no header":      {file: "export AWS_ACCESS_KEY_ID=a\nexport AWS_SECRET_ACCESS_KEY=hunter2\n", refusal: "[default]"},
		"bad line":       {file: onServer + userKeys + "hunter2\n", refusal: "name = value"},
		"indented role":  {file: onServer + userKeys + "output =\n  " + roleLine, refusal: "role_arn"},
		"login":          {file: onServer + "login_session = x\ncredential_process = x\n", refusal: "login_session"},
		"role":           {file: onServer + roleLine + ofUser, want: "s3.test backup [replkv] by user in r" + asRole},
		"own keys":       {file: onServer + roleLine + userKeys + "source_profile = default\n", want: "s3.test backup [replkv] by user in r" + asRole},
		"role's options": {file: onServer + roleLine + "role_session_name = n\nexternal_id = e#1\nduration_seconds = 900\n" + ofUser, want: "s3.test backup [n e#1 900] by user in r" + asRole},
		"chain": {file: onServer + roleLine + "source_profile = hop\n[profile hop]\nrole_arn = arn:aws:iam::1:role/hop\n" + ofUser,
			want: "s3.test hop [replkv] by user in r; s3.test backup [replkv] by hop+t in r" + asRole},
		"loop":             {file: onServer + roleLine + "source_profile = default\n", refusal: "source_profile"},
		"missing source":   {file: onServer + roleLine + "source_profile = gone\n", refusal: "[gone]"},
		"no source":        {file: onServer + roleLine + userKeys, refusal: "source_profile"},
		"two sources":      {file: onServer + roleLine + "credential_source = Environment\n" + ofUser, refusal: "exactly one"},
		"no role":          {file: onServer + ofUser, refusal: "no role_arn"},
		"code":             {file: onServer + roleLine + "mfa_serial = x\n" + ofUser, refusal: "mfa_serial"},
		"duration":         {file: onServer + roleLine + "duration_seconds = 1h\n" + ofUser, refusal: "duration_seconds"},
		"forbidden":        {file: onServer + "role_arn = forbidden\n" + ofUser, want: "s3.test forbidden [replkv] by user in r", refusal: "AccessDenied: No."},
		"variables":        {file: onServer + roleLine + "credential_source = Environment\n", env: "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=s", want: "s3.test backup [replkv] by env in r" + asRole},
		"container":        {file: onServer + roleLine + "credential_source = EcsContainer\n", env: "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://" + agentHost, want: "s3.test backup [replkv] by agent in r" + asRole},
		"no container":     {file: onServer + roleLine + "credential_source = EcsContainer\n", refusal: "credential_source"},
		"machine":          {file: onServer + roleLine + "credential_source = Ec2InstanceMetadata\nec2_metadata_service_endpoint = http://" + agentHost, env: "AWS_EC2_METADATA_DISABLED=", want: "s3.test backup [replkv] by agent in r" + asRole},
		"no metadata":      {file: onServer + roleLine + "credential_source = Ec2InstanceMetadata\n", refusal: "AWS_EC2_METADATA_DISABLED"},
		"web identity":     {file: onServer + roleLine + "web_identity_token_file = ~/jwt\nrole_session_name = n\n", want: "s3.test backup [n jwt]" + asRole},
		"another identity": {file: onServer + roleLine + "web_identity_token_file = jwt\n", env: "AWS_ROLE_ARN=other", refusal: "AWS_ROLE_ARN"},
		"sign-on": {file: onServer + signOn + "sso_start_url = https://portal.test/#\nsso_region = cn-north-1\n",
			want: "portal.sso.cn-north-1.amazonaws.com.cn account_id=1&role_name=R token; s3.test by sso in r"},
		"session": {file: onServer + signOn + "sso_session = work\n[sso-session work]\nsso_region = eu-west-1\n",
			want: "portal.sso.eu-west-1.amazonaws.com account_id=1&role_name=R token; s3.test by sso in r"},
		"not signed on":   {file: onServer + signOn + "sso_session = other\n", refusal: "aws sso login"},
		"half a sign-on":  {file: onServer + "sso_session = work\n", refusal: "sso_role_name"},
		"Amazon":          {file: onAmazon + roleLine + ofUser, want: "sts.eu-west-1.amazonaws.com backup [replkv] by user in eu-west-1; " + atAmazon},
		"dual stack":      {file: onAmazon + "use_dualstack_endpoint = true\n" + roleLine + ofUser, want: "sts.eu-west-1.api.aws backup [replkv] by user in eu-west-1; " + atAmazon},
		"single stack":    {file: onAmazon + "use_dualstack_endpoint = false\n" + userKeys, want: "bucket.s3.eu-west-1.amazonaws.com by user in eu-west-1"},
		"global STS":      {file: onAmazon + "sts_regional_endpoints = legacy\n" + roleLine + ofUser, refusal: "sts_regional_endpoints"},
		"variables first": {file: onServer + userKeys, env: "AWS_ENDPOINT_URL=http://env.test AWS_REGION=e", want: "env.test by user in e"},
		"services": {file: onServer + "services = own\n" + roleLine + ofUser + "[services own]\ns3 =\n  endpoint_url = http://a.test\nsts =\n  endpoint_url = http://b.test\n",
			want: "b.test backup [replkv] by user in r; a.test by backup+t in r"},
		"missing services": {file: onServer + userKeys + "services = own\n", refusal: "services"},
		"ignored endpoint": {file: onAmazon + userKeys + "endpoint_url = http://s3.test\nignore_configured_endpoint_urls = true\n", want: "bucket.s3.dualstack.eu-west-1.amazonaws.com by user in eu-west-1"},
		"bad endpoint":     {file: onAmazon + userKeys + "endpoint_url = http://a:hunter2@s3.test\n", refusal: "endpoint_url"},
		"virtual hosts":    {file: onServer + "s3 =\n  addressing_style = virtual\n  max_concurrent_requests = 3\n" + userKeys, want: "bucket.s3.test by user in r"},
		"accelerated":      {file: onAmazon + userKeys + "s3 =\n  use_accelerate_endpoint = true\n", refusal: "use_accelerate_endpoint"},
		"old signature":    {file: onServer + userKeys + "s3 =\n  signature_version = s3\n", refusal: "signature_version"},
		"FIPS":             {file: onAmazon + userKeys + "use_fips_endpoint = True\n", refusal: "use_fips_endpoint"},
		"authorities":      {file: onAmazon + userKeys + "ca_bundle = ca.pem\n", refusal: "ca_bundle"},
		"same authorities": {file: onServer + userKeys + "ca_bundle = ca.pem\n", env: "SSL_CERT_FILE=ca.pem AWS_ENDPOINT_URL=https://s3.test", want: "s3.test by user in r"},
	} {
		t.Run(name, func(t *testing.T) {
			inEmptyHome(t)
			for entry := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(entry, "=")
				t.Setenv(name, value)
			}
			writeFile(t, "jwt", "jwt")
			for _, key := range []string{"https://portal.test/#", "work"} {
				writeFile(t, fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte(key))), `{"accessToken":"token","expiresAt":"2200-01-01T00:00:00Z"}`)
			}
			mock := new(cloud)
			b, err := mock.open(t, c.file)
			if err == nil {
				err = b.Delete(t.Context(), "name")
			}
			if text := fmt.Sprint(err); !strings.Contains(text, cmp.Or(c.refusal, "<nil>")) || strings.Contains(text, "hunter2") {
				t.Errorf("the error is %v, want %q", err, c.refusal)
			}
			if got := strings.Join(mock.requests, "; "); got != c.want {
				t.Errorf("the requests are\n%s, want\n%s", got, c.want)
			}
		})
	}
}

func TestValuesOfAProfile(t *testing.T) {
	for line, want := range map[string]string{
		"a#b;c":          "a#b;c",
		"#a":             "#a",
		"# none":         "",
		"a\t; old # one": "a",
		`"a #b" # c`:     "a #b",
		`a"b\`:           `a"b\`,
		"%(y)s":          "%(y)s",
	} {
		text := "[default]\r\nX = " + line + "\r\ny = 1\r\n"
		wide := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
		for _, raw := range []string{text, wide} {
			file, err := parseAWSFile([]byte(raw))
			must(t, err)
			profile, err := file.profile("default")
			if got := profile.get("x"); err != nil || got != want {
				t.Errorf("%q: got %q, %v, want %q", raw, got, err, want)
			}
		}
	}
}

func TestRoleIsAssumedOnceForEachExpiry(t *testing.T) {
	inEmptyHome(t)
	synctest.Test(t, func(t *testing.T) {
		mock := new(cloud)
		b, err := mock.open(t, onServer+roleLine+ofUser)
		must(t, err)
		assumedDuring := func(d time.Duration) int {
			mock.requests = nil
			for range d / time.Second {
				if err := b.Delete(t.Context(), "name"); (err != nil) != (mock.refusal != 0) {
					t.Fatalf("Delete returned %v", err)
				}
				time.Sleep(time.Second)
			}
			return strings.Count(strings.Join(mock.requests, "\n"), "by user")
		}
		if n := assumedDuring(time.Hour); n != 2 {
			t.Errorf("the role was assumed %d times in an hour, want 2", n)
		}
		mock.refusal = http.StatusForbidden
		if n := assumedDuring(time.Minute); n != 6 {
			t.Errorf("the role was assumed %d times in a minute of refusals, want 6", n)
		}
		mock.refusal = http.StatusBadRequest // minio repeats such a request, so more than a minute passes
		if n := assumedDuring(time.Minute); n < 6 {
			t.Errorf("the role was assumed %d times while its token had expired, want at least 6", n)
		}
	})
}

func TestOpenArchiveDoesNotMove(t *testing.T) {
	inEmptyHome(t)
	mock := new(cloud)
	b, err := mock.open(t, onServer+userKeys)
	must(t, err)
	writeFile(t, "config", strings.Replace(onServer, "s3.test", "other.test", 1)+userKeys)
	if err := b.Delete(t.Context(), "name"); err == nil || !strings.Contains(err.Error(), "endpoint_url") || len(mock.requests) > 0 {
		t.Errorf("after a change of the endpoint, Delete returned %v and sent %q", err, mock.requests)
	}
}
