// Package replicas tests "replkv serve --voters" with real processes, networks and a name server.
// It needs Linux, the commands ip and dnsmasq, and root or user namespaces:
//
//	REPLKV_TEST_HOSTS=1 go -C tests/sim test -v ./replicas
package replicas
