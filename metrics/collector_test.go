package metrics

import (
	"encoding/json"
	"errors"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
)

var update = flag.Bool("update", false, "update the golden file")

// fake is a Source with fixed data.
type fake struct {
	status  replkv.Status
	metrics replkv.Metrics
	calls   atomic.Int32
}

func (f *fake) Status() replkv.Status   { f.calls.Add(1); return f.status }
func (f *fake) Metrics() replkv.Metrics { f.calls.Add(1); return f.metrics }

// fixed is the current time in the tests.
var fixed = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// leader returns a store that provides a value for every metric.
func leader() *fake {
	before := func(d time.Duration) time.Time { return fixed.Add(-d) }
	f := &fake{status: replkv.Status{
		ID: "a", Addr: "a:1", Role: "leader", Format: 2, Health: replkv.Health{State: replkv.Degraded}, LeaderID: "a", LeaderAddr: "a:1", Term: 7,
		Scrub: replkv.ScrubStatus{Passed: fixed, Damage: replkv.ErrCorrupt}, CommitIndex: 90, AppliedIndex: 89, LastLogIndex: 91, LastContact: fixed,
		Revision: 60, CompactedRevision: 1, Leases: 5, StateBytes: 4096, Watchers: 3, LogBytes: 2048, QuotaBytes: 1 << 20, QuotaExceeded: true, Disk: "ok", MembershipIndex: 55, MayVote: true, CertificateWarning: time.Hour, CertificateExpires: fixed,
		ExpiringCredentials: map[string]time.Time{"billing": fixed},
		Archive:             archive.Status{Enabled: true, Uploading: true, Lag: 1500 * time.Millisecond, Gaps: 1, Newest: archive.Point{Revision: 58}, Base: archive.Point{Revision: 40, Time: fixed}},
		Members: []replkv.MemberStatus{
			{Member: replkv.Member{ID: "a", Addr: "a:1"}, LastContact: fixed},
			{Member: replkv.Member{ID: "b", Addr: "b:1"}, LastContact: before(1500 * time.Millisecond), MatchIndex: 91},
			{Member: replkv.Member{ID: "c", Addr: "c:1"}, LastError: errors.New("refused"), LastContact: before(time.Minute), MatchIndex: 11, Lag: 80},
			{Member: replkv.Member{ID: "d", Addr: "d:1", Nonvoter: true}, LastError: errors.New("refused"), Lag: 91},
		},
	}}
	f.status.ExpiryDelay = 1500 * time.Millisecond
	f.status.ProcessorWait = 250 * time.Millisecond
	counts := reflect.ValueOf(&f.metrics).Elem()
	for i := range counts.NumField() {
		if v := counts.Field(i); v.Kind() == reflect.Uint64 {
			v.SetUint(uint64(1001 + i))
		}
	}
	f.metrics.WriteLatency = replkv.Histogram{Bounds: []float64{0.001, 0.01, 0.1}, Counts: []uint64{3, 2, 0, 1}, Sum: 0.75}
	f.metrics.SyncLatency = replkv.Histogram{Bounds: []float64{0.001, 0.01}, Counts: []uint64{0, 5, 0}, Sum: 0.03}
	f.metrics.ApplyLatency = replkv.Histogram{Bounds: []float64{0.001, 0.01}, Counts: []uint64{7, 0, 0}, Sum: 0.002}
	return f
}

func collect(f *fake, labels prometheus.Labels) *collector {
	c := NewCollector(f, labels).(*collector)
	c.now = func() time.Time { return fixed }
	return c
}

// scrape returns what the collectors export to Prometheus. Package testutil could do this, but it
// would add a module to the dependencies of everyone who imports replkv.
func scrape(t *testing.T, collectors ...prometheus.Collector) string {
	t.Helper()
	r := prometheus.NewRegistry()
	for _, c := range collectors {
		if err := r.Register(c); err != nil {
			t.Fatal(err)
		}
	}
	w := httptest.NewRecorder()
	promhttp.HandlerFor(r, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("%d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestExposition(t *testing.T) {
	const golden = "testdata/leader.golden"
	got := scrape(t, collect(leader(), nil))
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got\n%s\nwant %s (go test -update updates it)", got, golden)
	}
	problems, err := promlint.New(strings.NewReader(got)).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

// TestAllCountersExported checks that every field of Metrics is exported, including any that are
// added later.
func TestAllCountersExported(t *testing.T) {
	f := leader()
	got := scrape(t, collect(f, nil))
	counts := reflect.ValueOf(f.metrics)
	histograms := 0
	for i := range counts.NumField() {
		if name := counts.Type().Field(i).Name; counts.Field(i).Kind() == reflect.Uint64 {
			if n := counts.Field(i).Uint(); !strings.Contains(got, `{member="a"} `+strconv.FormatUint(n, 10)+"\n") {
				t.Errorf("Metrics.%s is not exported", name)
			}
		} else {
			histograms++
		}
	}
	if histograms != len(histogramFamilies) {
		t.Errorf("%d fields of Metrics are not counters, but %d histograms are exported", histograms, len(histogramFamilies))
	}
}

func TestTwoStoresInOneRegistry(t *testing.T) {
	a, b := leader(), leader()
	b.status.ID = "b"
	got := scrape(t, collect(a, nil), collect(b, nil))
	for _, want := range []string{`replkv_term{member="a"} 7`, `replkv_term{member="b"} 7`, `replkv_peer_lag_entries{member="b",peer="c"} 80`} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("no %s", want)
		}
	}
	// Members of different clusters may have the same name.
	got = scrape(t, collect(a, prometheus.Labels{"store": "users"}), collect(a, prometheus.Labels{"store": "orders"}))
	for _, want := range []string{`replkv_term{member="a",store="users"} 7`, `replkv_term{member="a",store="orders"} 7`} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("no %s", want)
		}
	}
	r := prometheus.NewRegistry()
	if err := errors.Join(r.Register(collect(a, nil))); err != nil {
		t.Fatal(err)
	}
	if err := r.Register(collect(a, nil)); err == nil {
		t.Error("two stores with the same labels were registered")
	}
}

func TestInvalidLabels(t *testing.T) {
	for _, labels := range []prometheus.Labels{{"peer": "x"}, {"a\xff": "x"}, {"a": "\xff"}} {
		if err := prometheus.NewRegistry().Register(NewCollector(leader(), labels)); err == nil {
			t.Errorf("invalid labels %q were accepted", labels)
		}
	}
}

// TestOtherStates tests a store that has just started, one without a quorum, and one that has
// stopped.
func TestOtherStates(t *testing.T) {
	empty := &fake{status: replkv.Status{ID: "a", Role: "follower"}}
	follower := leader()
	follower.status.Role, follower.status.LeaderID, follower.status.LastContact = "follower", "b", fixed.Add(-3*time.Second)
	stopped := leader()
	stopped.status = replkv.Status{ID: "a", Role: "stopped", Disk: "failed", Err: errors.New("disk failed")}
	for _, c := range []struct {
		name      string
		store     *fake
		has, lack []string
	}{
		{"begun", empty, []string{`replkv_leader_contact_age_seconds{member="a"} +Inf`, `replkv_has_leader{member="a"} 0`,
			`replkv_disk{member="a",state="ok"} 0`, `replkv_members{member="a",suffrage="voter"} 0`, `replkv_write_duration_seconds_count{member="a"} 0`}, []string{"replkv_peer"}},
		{"follower", follower, []string{`replkv_leader_contact_age_seconds{member="a"} 3`, `replkv_role{member="a",role="follower"} 1`,
			`replkv_role{member="a",role="leader"} 0`, `replkv_has_leader{member="a"} 1`, `replkv_peer_contact_age_seconds{member="a",peer="c"} 60`},
			[]string{"replkv_peer_lag_entries", "replkv_peer_match_index"}},
		{"stopped", stopped, []string{`replkv_role{member="a",role="stopped"} 1`, `replkv_disk{member="a",state="failed"} 1`,
			`replkv_has_leader{member="a"} 0`, `replkv_may_vote{member="a"} 0`}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := scrape(t, collect(c.store, nil))
			for _, want := range c.has {
				if !strings.Contains(got, want+"\n") {
					t.Errorf("no %s in\n%s", want, got)
				}
			}
			for _, name := range c.lack {
				if strings.Contains(got, name) {
					t.Errorf("there is %s in\n%s", name, got)
				}
			}
		})
	}
}

// TestScrapeReadsOnce checks that a scrape reads the data only once, so that all values are
// consistent with each other.
func TestScrapeReadsOnce(t *testing.T) {
	f := leader()
	c := collect(f, nil)
	f.calls.Store(0)
	scrape(t, c)
	if n := f.calls.Load(); n != 2 {
		t.Errorf("%d calls, want one of Status and one of Metrics", n)
	}
}

// TestDocumented checks that docs/monitoring.md lists exactly the exported metrics, and that the alerts and
// the dashboard use no others.
func TestDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	names := []string{queueAgeName, queueGroupAgeName, queueRunningAgeName, queueJobsName}
	for _, f := range statusFamilies {
		names = append(names, f.name)
	}
	for _, f := range counterFamilies {
		names = append(names, f.name)
	}
	for _, f := range histogramFamilies {
		names = append(names, f.name)
	}
	for _, name := range names {
		if !strings.Contains(string(page), "\n| `"+name) {
			t.Errorf("the table does not have %s", name)
		}
	}
	alerts, alertsErr := os.ReadFile("../deploy/alerts.yml")
	dashboard, err := os.ReadFile("../deploy/dashboard.json")
	if alertsErr != nil || err != nil || !json.Valid(dashboard) {
		t.Fatalf("alerts: %v; dashboard: %v, valid: %v", alertsErr, err, json.Valid(dashboard))
	}
	for _, word := range regexp.MustCompile(`\breplkv_[a-z_]+`).FindAllString(string(slices.Concat(page, alerts, dashboard)), -1) {
		base := regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(word, "")
		if !slices.Contains(names, word) && !slices.Contains(names, base) {
			t.Errorf("the page, an alert or the dashboard has %s, which is not a metric", word)
		}
	}
}
