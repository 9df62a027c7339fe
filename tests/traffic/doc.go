// Package traffic tests that each operation that loops over keys, or that retries, ends beside an
// application's steady traffic. It runs in virtual time. REPLKV_TRAFFIC_SEEDS=n tries n fresh
// seeds, and REPLKV_TRAFFIC_SEED=s repeats one. A seed fixes the settings and the calls of the
// traffic, but not the order in which goroutines run.
//
// The operation must be right, and end within a small multiple of its time at rest. No call of the
// traffic may fail, and no read may be much slower than at rest. Afterwards, what callers rely on
// must hold: a unique index has no duplicate, no record has survived its deletion, and no token
// that descends from a cleared one is valid.
//
//	REPLKV_TRAFFIC_SEEDS=100 go test -timeout 40m -run '^TestSeeds' ./tests/traffic
package traffic
