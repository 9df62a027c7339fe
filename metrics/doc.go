// Package metrics exports the metrics of a store and of job queues to Prometheus.
//
//	registry.MustRegister(metrics.NewCollector(db, nil))
//
// The collector of [NewCollector] calls the store's Status and Metrics methods for each scrape. It
// does not start a goroutine, never blocks, and still works after the store has stopped.
//
// The collector of [NewQueueCollector] shows a queue's backlog. It reads the queue's keys, so it
// needs a quorum.
//
// docs/monitoring.md lists the metrics, along with useful alerts.
package metrics
