// Package fulldisk has the property test for full disks.
//
// TestFullDisk fills simulated disks of 64 MiB to 1 GiB in random ways, for a single store and for
// three members. It demands:
//   - No member stops, and every directory opens again.
//   - Reads work, and nothing that was acknowledged is lost.
//   - If the owner deletes the data and follows the advice of each error, writes are accepted
//     again, and every member becomes healthy.
//
// A seed fixes the actions, but not the timing of background work. REPLKV_FULLDISK_LOG=1 adds the
// members' logs.
//
//	REPLKV_FULLDISK_SEEDS=1000:20 go test -v -run 'TestFullDisk$' ./tests/fulldisk
package fulldisk
