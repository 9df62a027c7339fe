package main

// reference is the result that another system achieves when it is set up correctly, along with the
// result of a single Pebble store that syncs every write. Both are in ops/s, from one run on 2
// cores: three members in one process, TCP on loopback, keys of 16 bytes, and values of 256 bytes.
// Their ratio also holds on other machines, but the absolute numbers do not.
type reference struct {
	workload, system string
	ops              float64
	pebble           float64 // Pebble's result in the same run
}

const (
	pebbleSet1, pebbleSet64, pebbleSet512 = 3592, 67_800, 129_000
	pebbleGet64, pebbleGet512             = 537_000, 508_000
)

// references has no entries for reads that are spread over all members or for handraft's reads,
// because those were measured with tuned settings. Mixed workloads are compared with Pebble's Sets.
var references = []reference{
	{"set1", "etcd", 1473, pebbleSet1},
	{"set64", "etcd", 8200, pebbleSet64},
	{"set512", "etcd", 13_000, pebbleSet512},
	{"get64", "etcd", 54_900, pebbleGet64},
	{"get512", "etcd", 59_300, pebbleGet512},
	{"grpcset64", "etcd", 5400, pebbleSet64},
	{"grpcget64", "etcd", 12_500, pebbleGet64},
	{"mixed64", "etcd", 8500, pebbleSet64},
	{"set1", "dragonboat", 810, pebbleSet1},
	{"set64", "dragonboat", 17_800, pebbleSet64},
	{"set512", "dragonboat", 51_100, pebbleSet512},
	{"get64", "dragonboat", 58_800, pebbleGet64},
	{"get512", "dragonboat", 91_500, pebbleGet512},
	{"mixed64", "dragonboat", 12_000, pebbleSet64},
	{"set1", "handraft", 633, pebbleSet1},
	{"set64", "handraft", 6600, pebbleSet64},
	{"set512", "handraft", 11_800, pebbleSet512},
}

// pebbleWorkload maps each workload to the Pebble workload that its references are relative to.
var pebbleWorkload = map[string]string{"set1": "set1", "set64": "set64", "set512": "set512", "get64": "get64", "get512": "get512",
	"grpcset64": "set64", "grpcget64": "get64", "mixed64": "set64"}

const (
	// requiredShare is the fraction of its reference result that each other system must achieve. A
	// lower result means that the system was set up incorrectly, or that something else was using the
	// machine.
	requiredShare = 0.8
	// requiredRounds is how many rounds are needed for a valid median.
	requiredRounds = 5
)
