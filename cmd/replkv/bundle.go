package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/input"
)

// maxPart limits the size of each log and each metrics page in a bundle.
const maxPart = 4 << 20

func (a *app) debugCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "debug", Short: "Collect what a bug report needs", Example: "  replkv debug bundle report.tar.gz"}
	cmd.AddCommand(a.bundleCommand())
	return cmd
}

func (a *app) bundleCommand() *cobra.Command {
	var metrics, logs []string
	cmd := &cobra.Command{
		Use: "bundle FILE", Args: cobra.ExactArgs(1),
		Short: "Write one file for a bug report: status, versions, metrics and logs",
		Long: `Write one file (tar.gz) for a bug report: the status of every member that answers, versions,
and, if you name them, metrics and logs of replkv serve. It contains the ids, addresses and sizes
of members, but no keys, values, certificates or other secrets. An error that may quote a key is
cut short.`,
		Example: `  replkv debug bundle report.tar.gz
  replkv debug bundle report.tar.gz --metrics 10.0.0.1:9100,10.0.0.2:9100 --log member.log
  replkv debug bundle report.tar.gz --log <(journalctl -u replkv -n 10000)`,
	}
	c := connects(cmd, timeout)
	cmd.Flags().Var(&listFlag{entries: &metrics, clean: metricsAddr}, "metrics", "`addresses` at which members serve metrics, see replkv serve --metrics")
	cmd.Flags().StringSliceVar(&logs, "log", nil, "`files` with the log of replkv serve; the last 4 MiB of each are included")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := c.survey(cmd.Context())
		if err != nil {
			return err
		}
		b := newBundle()
		if info, ok := debug.ReadBuildInfo(); ok {
			b.add("version.txt", []byte(info.String()), nil)
		}
		b.addStatus(s)
		for i, addr := range metrics {
			text, err := fetchMetrics(cmd.Context(), addr)
			b.add(fmt.Sprintf("metrics-%d.txt", i+1), text, err)
		}
		for i, name := range logs {
			text, err := readLog(input.File(name))
			b.add(fmt.Sprintf("log-%d.txt", i+1), text, err)
		}
		file := input.File(args[0])
		if err := a.saveBundle(cmd.Context(), b, file); err != nil || a.isStdout(file) {
			return err
		}
		if a.json {
			return a.printJSON(b.names)
		}
		for _, name := range b.names {
			fmt.Fprintln(a.out, line(name))
		}
		return nil
	}
	return cmd
}

// bundle is an archive in memory.
type bundle struct {
	buf   bytes.Buffer
	zip   *gzip.Writer
	tar   *tar.Writer
	names []string
	errs  []error
}

func newBundle() *bundle {
	b := &bundle{}
	b.zip = gzip.NewWriter(&b.buf)
	b.tar = tar.NewWriter(b.zip)
	return b
}

// add adds a file. If err is not nil, the file contains the error instead of the content.
func (b *bundle) add(name string, content []byte, err error) {
	if err != nil {
		content = []byte(err.Error() + "\n")
	}
	b.names = append(b.names, name)
	header := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(content)), ModTime: time.Now()}
	b.errs = append(b.errs, b.tar.WriteHeader(header))
	_, err = b.tar.Write(content)
	b.errs = append(b.errs, err)
}

// addStatus adds the output of the status command and each member's complete response.
func (b *bundle) addStatus(s *survey) {
	for _, res := range s.Answers {
		removeKeys(res)
	}
	r := s.report()
	var page bytes.Buffer
	err := r.print(&page, false)
	b.add("status.txt", page.Bytes(), err)
	for _, m := range r.Members {
		if res := s.Answers[m.ID]; res != nil {
			text, err := protojson.MarshalOptions{Multiline: true}.Marshal(res)
			b.add("member-"+m.ID+".json", text, err)
		}
	}
}

func (a *app) saveBundle(ctx context.Context, b *bundle, name string) error {
	if err := errors.Join(append(b.errs, b.tar.Close(), b.zip.Close())...); err != nil {
		return err
	}
	if a.isStream(name) {
		return a.writeStream(ctx, name, writing(b.buf.Bytes()))
	}
	if old, err := os.Lstat(name); err == nil && old.Mode().IsRegular() { // WriteFile would keep its permissions
		if err := os.Remove(name); err != nil {
			return err
		}
	}
	return os.WriteFile(name, b.buf.Bytes(), 0o600)
}

// mayQuote matches errors about damaged data, errors from the storage engine, and panics. They may
// quote keys, so the bundle omits their details.
var mayQuote = regexp.MustCompile(`(data is corrupt|state:|panic:).*`)

func removeKeys(res *replkvv1.StatusResponse) {
	clean := func(s string) string { return mayQuote.ReplaceAllString(s, "$1 (removed)") }
	res.Error = clean(res.GetError())
	for _, m := range res.GetMembers() {
		if peer := m.GetPeer(); peer != nil {
			peer.LastError = clean(peer.GetLastError())
		}
	}
}

// logLine matches the log lines written by replkv serve. Other lines, such as those from other
// programs, may contain secrets.
var logLine = regexp.MustCompile(`time=\S+ level=[A-Z]+\S* msg=.*`)

func readLog(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	f.Seek(-maxPart, io.SeekEnd) // fails for a pipe or a shorter log, which is then read from the start
	text, err := io.ReadAll(io.LimitReader(f, maxPart))
	if err != nil {
		return nil, err
	}
	lines := append(bytes.Join(logLine.FindAll(text, -1), []byte("\n")), '\n')
	return mayQuote.ReplaceAll(lines, []byte("$1 (removed)")), nil
}

// metricsAddr also accepts the URL of the metrics, and a host alone for port 80.
func metricsAddr(text string) (string, error) {
	if input.HasTLSScheme(text) {
		return "", errors.New("metrics are served without TLS: write the address as host:port")
	}
	if !strings.Contains(text, ":") && strings.Trim(text, "0123456789") != "" {
		text += ":80"
	}
	return input.Addr(strings.TrimSuffix(text, "/metrics"))
}

func fetchMetrics(ctx context.Context, addr string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	return io.ReadAll(io.LimitReader(res.Body, maxPart))
}
