package replkvcaddy

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/replkv/replkv/metrics"
)

// collector exports the metrics of this process's members. It finds them for each scrape, because a
// member may start after the configuration, and is replaced whenever it stops.
type collector struct{}

// registered is the registry of the newest configuration. Each configuration has its own, and may
// have several storage blocks.
var registered atomic.Pointer[prometheus.Registry]

func registerMetrics(r *prometheus.Registry) error {
	if r == nil || registered.Swap(r) == r {
		return nil
	}
	return r.Register(collector{})
}

// Describe sends nothing, because the label with the member's ID is unknown until the member
// starts.
func (collector) Describe(chan<- *prometheus.Desc) {}

func (collector) Collect(out chan<- prometheus.Metric) {
	seen := map[string]bool{} // a repeated series would fail the scrape of all of Caddy's metrics
	for _, c := range pool.Range {
		if db := c.(*cluster).latest.Load(); db != nil && !seen[db.Status().ID] {
			seen[db.Status().ID] = true
			metrics.NewCollector(db, nil).Collect(out)
		}
	}
}
