package recipes

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/replkv/replkv"
)

// InPod returns the configuration of every pod in kubernetes.yaml. Pass os.Getenv.
func InPod(getenv func(string) string) replkv.Config {
	return replkv.Config{Dir: "/data/replkv", Join: []string{"app-members:7000"}, Voters: 3,
		Secret: getenv("REPLKV_SECRET"), ClusterToken: getenv("REPLKV_CLUSTER_TOKEN"), Zone: getenv("REPLKV_ZONE")}
}

// RunPod answers the probes until ctx is done, or the store stops. On SIGTERM, finish the
// application's requests, and then end ctx.
func RunPod(ctx context.Context, db *replkv.DB, probes net.Listener) error {
	server := &http.Server{Handler: db.HealthHandler(), ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 5 * time.Minute}
	go server.Serve(replkv.LimitListener(probes, 128))
	defer server.Close()
	select {
	case <-db.Done():
		return errors.Join(db.Err(), db.Close()) // exit, so that Kubernetes starts the pod again
	case <-ctx.Done():
	}
	leave, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	return db.Shutdown(leave)
}
