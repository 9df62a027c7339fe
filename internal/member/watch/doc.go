// Package watch delivers changes to a member's state to many watchers.
//
// A new watcher is "behind": it reads the history itself, on its caller's goroutine. Once it has
// read everything, it attaches to the hub. The hub reads each change once, and puts a pointer to it
// into the queue of every attached watcher that wants it. A watcher whose queue fills up falls
// behind again. It does not miss anything, because the history is on disk.
//
// The hub runs on its own goroutine. Apply wakes it, but never waits for it. All events come from
// the history, which is part of the state, so a watch can continue after a restart, or after a
// snapshot has been installed, provided that the history still exists.
//
// A watcher that is behind reads a page of history at a time (64 KiB plus one revision). Apart from
// the changes that are being delivered, all these pages take up at most 16 MiB. An attached watcher
// has up to 128 pointers to shared changes, and the changes in all queues take up at most 64 MiB in
// total. The hub also keeps one page of history in memory (512 KiB plus one revision).
//
// A watcher that delivers batches holds up to 28 KiB of changes in a batch. If there are many watchers,
// they divide another 16 MiB, but each may hold 2 KiB.
package watch
