package replkvotel_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	bridge "go.opentelemetry.io/contrib/bridges/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/metrics"
	replkvotel "github.com/replkv/replkv/otel"
)

// check panics on errors to keep the example short.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// OpenTelemetry's Prometheus bridge exports the metrics of package metrics.
func Example_metrics() {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer func() { check(errors.Join(db.Close(), os.RemoveAll(dir))) }()
	ctx := context.Background()
	_, err = db.Set(ctx, "username", []byte("admin"))
	check(err)

	registry := prometheus.NewRegistry()
	registry.MustRegister(metrics.NewCollector(db, nil))
	producer := bridge.NewMetricProducer(bridge.WithGatherer(registry))
	reader := metric.NewManualReader(metric.WithProducer(producer)) // or a PeriodicReader with your exporter
	provider := metric.NewMeterProvider(metric.WithReader(reader))
	defer provider.Shutdown(ctx)

	var all metricdata.ResourceMetrics
	check(reader.Collect(ctx, &all))
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			if g, ok := m.Data.(metricdata.Gauge[float64]); ok && m.Name == "replkv_revision" {
				fmt.Println(m.Name, g.DataPoints[0].Value)
			}
		}
	}
	// Output: replkv_revision 2
}

func ExampleNew() {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer func() { check(errors.Join(db.Close(), os.RemoveAll(dir))) }()

	store := replkvotel.New(db, replkvotel.Options{SlowAfter: time.Second})
	revision, err := store.Set(context.Background(), "username", []byte("admin"))
	fmt.Println(revision, err)
	// Output: 2 <nil>
}
