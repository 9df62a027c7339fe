package process

import (
	"fmt"
	"io"
	"net/http"
	"time"
)

// Probe returns an error with the verdict, unless /readyz passes at an address.
func Probe(addr string) error { return ProbePath(addr, "/readyz") }

// ProbePath is like Probe, for the probe at path.
func ProbePath(addr, path string) error {
	kubelet := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := kubelet.Get("http://" + addr + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	verdict, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, verdict)
	}
	return err
}
