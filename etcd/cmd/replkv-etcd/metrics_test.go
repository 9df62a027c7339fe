package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd"
)

// monitored is a member with a monitor. One port serves both its clients and its peers.
type monitored struct {
	db      *replkv.DB
	kv      pb.KVClient
	metrics http.Handler
	stop    func()
}

func startMonitored(t *testing.T, l net.Listener, self replkv.Member, all []replkv.Member) *monitored {
	m := newMonitor(true)
	db, err := replkv.Open(replkv.Config{Dir: t.TempDir(), ID: self.ID, Addr: self.Addr, InitialCluster: all, InsecurePeers: true,
		QuotaBytes: 1 << 30, PeerDialOptions: []grpc.DialOption{m.peerDialOption()}})
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(append(m.clientServerOptions(), m.peerServerOption())...)
	stop := func() { s.Stop(); db.Close() }
	t.Cleanup(stop)
	if err := db.RegisterPeer(s); err != nil {
		t.Fatal(err)
	}
	if err := etcd.Register(db, s, etcd.Options{}); err != nil {
		t.Fatal(err)
	}
	h := m.handler(db, s)
	go s.Serve(l)
	conn, err := grpc.NewClient(self.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &monitored{db, pb.NewKVClient(conn), h, stop}
}

// await waits until a series exists and its value is between low and high.
func (m *monitored) await(t *testing.T, series string, low, high float64) {
	t.Helper()
	last := "missing"
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		w := httptest.NewRecorder()
		m.metrics.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		if _, rest, ok := strings.Cut(w.Body.String(), "\n"+series+" "); ok {
			last, _, _ = strings.Cut(rest, "\n")
			if v, err := strconv.ParseFloat(last, 64); err == nil && v >= low && v <= high {
				return
			}
		}
	}
	t.Fatalf("%s is %s, want %v to %v", series, last, low, high)
}

// TestEtcdSeries checks the series of etcd's alerts and dashboard, before and after the loss of the
// quorum.
func TestEtcdSeries(t *testing.T) {
	t.Parallel()
	var all []replkv.Member
	var listeners []net.Listener
	for i := range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners, all = append(listeners, l), append(all, replkv.Member{ID: fmt.Sprintf("%016x", 10+i), Addr: l.Addr().String()})
	}
	leader, follower := startMonitored(t, listeners[0], all[0], all), startMonitored(t, listeners[1], all[1], all)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := leader.db.Set(ctx, "first", nil); err != nil {
		t.Fatal(err)
	}
	other := "b"
	if leader.db.Status().Role != "leader" {
		leader, follower = follower, leader
		other = "a"
	}
	put := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 50_000)}
	if _, err := leader.kv.Put(ctx, put); err != nil {
		t.Fatal(err)
	}
	if _, err := leader.kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: 7}); err == nil {
		t.Fatal("put with a lease that does not exist")
	}
	const many, call = 1e15, `grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`
	for series, want := range map[string][2]float64{
		"etcd_server_has_leader":                                              {1, 1},
		"etcd_server_leader_changes_seen_total":                               {1, many},
		"etcd_server_proposals_failed_total":                                  {0, 0},
		"etcd_server_proposals_pending":                                       {0, 0},
		"etcd_server_quota_backend_bytes":                                     {1 << 30, 1 << 30},
		"etcd_mvcc_db_total_size_in_bytes":                                    {1, 1 << 20},
		"etcd_mvcc_db_total_size_in_use_in_bytes":                             {0, 1 << 20},
		"etcd_debugging_mvcc_current_revision":                                {3, 3},
		`etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}`:              {2, many},
		`etcd_disk_backend_commit_duration_seconds_bucket{le="+Inf"}`:         {2, many},
		"etcd_network_client_grpc_received_bytes_total":                       {50_000, many},
		"etcd_network_client_grpc_sent_bytes_total":                           {1, many},
		`etcd_network_peer_sent_bytes_total{To="` + other + `"}`:              {50_000, many},
		`etcd_network_peer_round_trip_time_seconds_count{To="` + other + `"}`: {1, many},
		"grpc_server_started_total{" + call:                                   {2, 2},
		"grpc_server_handling_seconds_count{" + call:                          {2, 2},
		`grpc_server_handled_total{grpc_code="NotFound",` + call:              {1, 1},
		`grpc_server_handled_total{grpc_code="Unavailable",` + call:           {0, 0},
	} {
		leader.await(t, series, want[0], want[1])
	}
	follower.await(t, `etcd_network_peer_received_bytes_total{From="`+shortID(leader.db.Status().ID)+`"}`, 50_000, many)

	follower.stop()
	leader.await(t, "etcd_server_has_leader", 0, 0)
	leader.await(t, `etcd_network_peer_sent_failures_total{To="`+other+`"}`, 1, many)
	waiting, giveUp := context.WithCancel(ctx)
	defer giveUp()
	go leader.kv.Put(waiting, put)
	leader.await(t, "grpc_server_started_total{"+call, 3, 3)
	giveUp()
	leader.await(t, "etcd_server_proposals_failed_total", 1, 1)
}
