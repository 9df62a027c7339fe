package shapes

// A topic answers one question. Each run is a shape with its flags. A run that begins with the name
// of a system and a colon is only for that system.
type topic struct {
	name string
	runs []string
}

var topics = []topic{
	{"queue", []string{"queue -members 1 -keys 1000000 -value 16 -duration 1s"}},
	{"grow", []string{
		"replkv: grow -members 1 -keys 3000000",
		"etcd: grow -members 1 -keys 3000000 -ops bulk",
	}},
	{"hot", []string{"counter -members 1 -callers 1 -ops update -duration 60s -intervals 60"}},
	{"contended", []string{
		"counter -rtt 2ms -on all -callers 24 -ops update -duration 4s",
		"ycsb -rtt 2ms -on all -ops F -duration 4s",
	}},
	{"catchup", []string{"catchup -members 1 -callers 1,100"}},
	{"bulky", []string{"basic -rtt 20ms -keys 200 -ops set -value 65536 -duration 4s"}},
	{"reads", []string{
		"basic -keys 200 -ops get -value 65536",
		"basic -keys 20 -ops get -value 1048576 -callers 16",
	}},
	{"space", []string{"space -members 1 -keys 200000 -duration 60s"}},
	{"crowded", []string{
		"watches -keys 10000",
		"beside -callers 512",
	}},
	{"add", []string{
		"counter -callers 64",
		"replkv: counter -ops set,add -callers 1,512",
	}},
}
