package main

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/metrics"
)

// monitor exports series with etcd's names and labels, so that alerts and dashboards for etcd keep
// working. It keeps them out of Prometheus' global registry, where etcd's packages register series
// of the same names that would stay at zero.
type monitor struct {
	*clientSeries
	*peerSeries
}

// newMonitor returns a monitor. extensive adds the durations of calls, like etcd's
// --metrics=extensive.
func newMonitor(extensive bool) *monitor {
	return &monitor{newClientSeries(extensive), newPeerSeries()}
}

// handler returns the handler for /metrics. All services must have been registered on clients.
func (m *monitor) handler(db *replkv.DB, clients *grpc.Server) http.Handler {
	m.calls.InitializeMetrics(clients) // a rate needs a sample from before the first call
	registry := prometheus.NewRegistry()
	registry.MustRegister(storeSeries{db}, metrics.NewCollector(db, nil),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(m.clientSeries.collectors()...)
	registry.MustRegister(m.peerSeries.collectors()...)
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// storeSeries collects the series that come from the store's Status and Metrics.
type storeSeries struct{ db *replkv.DB }

func (c storeSeries) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, out) }

func (c storeSeries) Collect(out chan<- prometheus.Metric) {
	st, counts := c.db.Status(), c.db.Metrics()
	value := func(kind prometheus.ValueType, name, help string, v float64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), kind, v)
	}
	gauge := func(name, help string, v float64) { value(prometheus.GaugeValue, name, help, v) }
	info := func(name, help, label, text string) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, []string{label}, nil), prometheus.GaugeValue, 1, text)
	}
	learner := false
	for _, m := range st.Members {
		learner = learner || (m.ID == st.ID && m.Nonvoter)
	}
	gauge("etcd_server_has_leader", "1 if this member knows a leader.", oneIf(st.LeaderID != ""))
	gauge("etcd_server_is_leader", "1 if this member is the leader.", oneIf(st.LeaderID == st.ID))
	gauge("etcd_server_is_learner", "1 if this member is a learner.", oneIf(learner))
	value(prometheus.CounterValue, "etcd_server_leader_changes_seen_total", "Changes of leader that this member has noticed.", float64(counts.LeaderChanges))
	gauge("etcd_server_proposals_committed_total", "Index of the newest committed log entry.", float64(st.CommitIndex))
	gauge("etcd_server_proposals_applied_total", "Index of the newest applied log entry.", float64(st.AppliedIndex))
	if st.QuotaBytes > 0 { // alerts divide by it
		gauge("etcd_server_quota_backend_bytes", "Size of the state at which writes are refused.", float64(st.QuotaBytes))
	}
	gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the state on disk.", float64(st.StateBytes))
	gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the files that hold the current state.", float64(min(st.StateBytes, bridge.Of(c.db).LiveBytes())))
	gauge("etcd_debugging_mvcc_current_revision", "Newest revision.", float64(st.Revision))
	gauge("etcd_debugging_mvcc_compact_revision", "Oldest revision that can be read, or 0 before the first compaction.", float64(st.CompactedRevision)+oneIf(st.CompactedRevision > 0))
	gauge("etcd_debugging_mvcc_watcher_total", "Watches on this member.", float64(st.Watchers))
	info("etcd_server_id", "ID of this member.", "server_id", shortID(st.ID))
	info("etcd_server_version", "Version of etcd's API.", "server_version", version.Version)
	info("etcd_cluster_version", "Version of etcd's API, without the patch number.", "cluster_version", version.Cluster(version.Version))
	out <- histogram("etcd_disk_wal_fsync_duration_seconds", "Time to append to the log and sync it.", counts.SyncLatency)
	out <- histogram("etcd_disk_backend_commit_duration_seconds", "Time to apply a batch of entries to the state, including waits for the disk.", counts.ApplyLatency)
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// shortID returns a member's ID as etcd prints it.
func shortID(id string) string { return cmp.Or(strings.TrimLeft(id, "0"), "0") }

func histogram(name, help string, h replkv.Histogram) prometheus.Metric {
	count, buckets := uint64(0), map[float64]uint64{}
	for i, n := range h.Counts {
		count += n
		if i < len(h.Bounds) {
			buckets[h.Bounds[i]] = count
		}
	}
	return prometheus.MustNewConstHistogram(prometheus.NewDesc(name, help, nil, nil), count, h.Sum, buckets)
}
