package main

import (
	"errors"
	"flag"
	"log/slog"
	"slices"
	"strings"
)

// This file contains the flags of etcd 3.5 to 3.7 that replkv-etcd does not honour.
// TestEveryFlagOfEtcd fails if etcd has one that is neither here nor honoured.

// ignoredValues and ignoredSwitches tune parts of etcd that replkv does not have, or ask for what
// it always does.
var (
	ignoredValues = strings.Fields(`
		auth-token backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes
		client-cert-file client-key-file
		compact-hash-check-time compaction-batch-limit compaction-sleep-interval corrupt-check-time downgrade-check-time
		discovery-cacert discovery-cert discovery-dial-timeout discovery-fallback discovery-keepalive-time
		discovery-keepalive-timeout discovery-key discovery-password discovery-proxy discovery-request-timeout discovery-user
		distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate distributed-tracing-service-name
		experimental-enable-v2v3 experimental-snapshot-catch-up-entries
		feature-gates logger max-snapshots max-wals
		proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout
		raft-read-timeout raft-write-timeout snapshot-catchup-entries snapshot-count v2-deprecation wal-dir
		warning-apply-duration warning-unary-request-duration`)
	ignoredSwitches = strings.Fields(`
		pre-vote strict-reconfig-check discovery-insecure-skip-tls-verify discovery-insecure-transport enable-distributed-tracing enable-v2
		experimental-compact-hash-check-enabled experimental-enable-lease-checkpoint experimental-enable-lease-checkpoint-persist
		experimental-initial-corrupt-check experimental-stop-grpc-service-on-defrag experimental-txn-mode-write-with-shared-buffer
		initial-election-tick-advance memory-mlock peer-skip-client-san-verification
		socket-reuse-address socket-reuse-port unsafe-no-fsync

		cluster-active-size cluster-remove-delay cluster-sync-interval config force max-result-buffer max-retry-attempts
		peer-election-timeout peer-heartbeat-interval retry-interval snapshot test.coverprofile test.outputdir v vv`)  // etcd ignores this last group, too
)

// discoveryFlags choose the cluster through a discovery service. They stop the start of an empty
// directory, which would otherwise bootstrap a cluster of its own.
var discoveryFlags = []string{"discovery", "discovery-endpoints", "discovery-token"}

// onceExperimental are the flags whose names begin with experimental- in etcd 3.5.
var onceExperimental = strings.Fields(`
	bootstrap-defrag-threshold-megabytes compact-hash-check-time compaction-batch-limit compaction-sleep-interval corrupt-check-time
	distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate distributed-tracing-service-name
	downgrade-check-time enable-distributed-tracing max-learners memory-mlock peer-skip-client-san-verification
	snapshot-catchup-entries warning-apply-duration warning-unary-request-duration watch-progress-notify-interval`)

// otherFlags defines the flags of this file. f must already have the others.
func (o *options) otherFlags(f *flag.FlagSet) {
	const noEffect = "accepted, but has no effect"
	ignore := func(name string) func(string) error {
		return func(string) error {
			o.ignored = append(o.ignored, name)
			return nil
		}
	}
	for _, name := range ignoredValues {
		f.Func(name, noEffect, ignore(name))
	}
	for _, name := range ignoredSwitches {
		f.BoolFunc(name, noEffect, ignore(name))
	}
	for _, name := range discoveryFlags {
		f.Func(name, "not supported: stops the start unless the member already has data", func(value string) error {
			if value != "" {
				o.discovery = append(o.discovery, name)
			}
			return nil
		})
	}
	f.Func("proxy", "only off is supported", func(value string) error {
		if !slices.Contains([]string{"", "off", "false"}, strings.ToLower(value)) {
			return errors.New("replkv-etcd cannot be a proxy, and would store data of its own instead")
		}
		return nil
	})
	for _, name := range onceExperimental {
		f.Var(f.Lookup(name).Value, "experimental-"+name, "the same as --"+name)
	}
}

// consequences explains the ignored settings whose absence a user would notice.
var consequences = map[string]string{
	"auth-token":                 "the members sign their own tokens, and do not accept JWTs",
	"enable-distributed-tracing": "no traces are sent",
	"enable-v2":                  "only the v3 API is served",
	"unsafe-no-fsync":            "writes are always synced",
	"wal-dir":                    "the log is in the data directory",
}

// reportIgnored logs each setting that has no effect, once. It omits the values, which may be
// passwords.
func (o *options) reportIgnored(log *slog.Logger) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(o.ignored))) {
		if note := consequences[name]; note != "" {
			log.Warn("ignoring a setting of etcd", "setting", name, "note", note)
		} else {
			log.Info("ignoring a setting of etcd", "setting", name)
		}
	}
	if len(o.overruled) > 0 {
		log.Warn("ignoring flags and environment variables, because --config-file replaces them", "settings", strings.Join(o.overruled, ","))
	}
	if len(o.unknown) > 0 {
		log.Warn("ignoring keys of --config-file that etcd does not have in this place", "keys", strings.Join(o.unknown, ","))
	}
}
