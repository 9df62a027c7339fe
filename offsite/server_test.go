package offsite

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/process"
)

// server is a SeaweedFS process that serves S3 on loopback.
type server struct {
	t       *testing.T
	args    []string
	options S3Options
	process *process.Process
}

const serverConfig = `{"identities": [{"name": "test", "credentials": [{"accessKey": "id", "secretKey": "secret"}],
	"actions": ["Admin", "Read", "Write", "List"]}]}`

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newServer starts the program that REPLKV_SEAWEEDFS names, or skips the test.
func newServer(t *testing.T) *server {
	weed := os.Getenv("REPLKV_SEAWEEDFS")
	if weed == "" {
		t.Skip("set REPLKV_SEAWEEDFS to the path of SeaweedFS's weed")
	}
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(serverConfig), 0o600))
	s := &server{t: t, args: []string{weed, "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=100", "-volume.max=30", "-volume.minFreeSpace=10MiB", "-volume.preStopSeconds=0",
		"-filer.localSocket=" + filepath.Join(dir, "f"), "-s3", "-s3.localSocket=" + filepath.Join(dir, "s"),
		"-s3.config=" + filepath.Join(dir, "s3.json"), "-s3.iam=false", "-s3.port.iceberg=0"}}
	for flag := range strings.FieldsSeq("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc s3.port") {
		addr, err := process.ReserveAddr()
		must(t, err)
		_, port, _ := net.SplitHostPort(addr)
		s.args = append(s.args, fmt.Sprintf("-%s=%s", flag, port))
		s.options = S3Options{Bucket: "backups", Endpoint: "http://" + addr, Region: "us-east-1", AccessKeyID: "id", SecretAccessKey: "secret"}
	}
	s.start()
	t.Cleanup(func() { s.process.Kill() })
	return s
}

// start returns once the server stores objects.
func (s *server) start() {
	var err error
	s.process, err = process.Start(exec.Command(s.args[0], s.args[1:]...))
	must(s.t, err)
	b, err := s.options.connect()
	must(s.t, err)
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		made := b.client.MakeBucket(s.t.Context(), s.options.Bucket, minio.MakeBucketOptions{}) // it exists after a restart
		if err = s.bucket("").Put(s.t.Context(), "ready", strings.NewReader("x"), 1); err == nil {
			return
		}
		if time.Now().After(end) {
			s.process.Kill()
			s.t.Fatalf("the server has not started: %v; %v\n%s", made, err, &s.process.Log)
		}
	}
}

func (s *server) bucket(prefix string) archive.Bucket {
	o := s.options
	o.Prefix = prefix
	b, err := S3(o)
	must(s.t, err)
	return b
}

// awaitBase waits until the archive under prefix has a base.
func (s *server) awaitBase(prefix string, timeout time.Duration) {
	for end, b := time.Now().Add(timeout), s.bucket(prefix); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		for o, err := range b.List(s.t.Context(), "", "") {
			if err == nil && strings.HasSuffix(o.Name, ".base") {
				return
			}
		}
	}
	s.t.Fatalf("the archive has no base after %v", timeout)
}
