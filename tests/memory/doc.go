// Package memory runs members with the README's settings as processes in small containers, and
// fails if one of them takes so much memory that it would be killed.
//
// Each process sees its limit in mock files of a cgroup, in a mount namespace of its own. The tests
// need Linux, root and the command unshare, and run only if REPLKV_MEMORY is set.
package memory
