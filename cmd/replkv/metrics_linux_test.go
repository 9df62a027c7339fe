package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/replkv/replkv"
)

func TestMetricsDescribeTheProcess(t *testing.T) {
	t.Parallel()
	page := httptest.NewRecorder()
	metricsHandler(openStore(t, replkv.Config{})).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, name := range []string{"replkv_has_leader", "go_goroutines", "process_resident_memory_bytes", "process_cpu_seconds_total", "process_open_fds"} {
		if !strings.Contains(page.Body.String(), "\n"+name) {
			t.Errorf("%s is missing", name)
		}
	}
}
