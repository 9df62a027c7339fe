// Package peak runs a cluster in real time, while the application keeps all processors of every
// member busy.
//
// The test only runs on Linux, and with REPLKV_PEAK set to the length of the peak:
//
//	REPLKV_PEAK=1m go test -tags full -v ./tests/peak
//
// No call or probe may fail, no lock or event may be lost, no job may run twice, and the term must
// stay. Then the leader is killed, and must be replaced.
package peak
