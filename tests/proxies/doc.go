// Package proxies runs a client behind real HTTP/2 proxies, and callers of HTTP behind nginx, while the
// members stop and die.
//
// The tests only run with -tags full and REPLKV_PROXIES=1, and need nginx and haproxy.
package proxies
