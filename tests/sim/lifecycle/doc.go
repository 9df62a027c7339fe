// Package lifecycle simulates the whole life of a deployment that has the README's settings and an archive. It must run
// in a synctest bubble.
//
// A seed chooses the settings and a list of steps (plan.go). A site carries out the steps (site.go), and runs the
// application's processes on its machines (machine.go, process.go). The manual is the oracle: ledger.go records the writes, judge.go checks the data,
// promises.go says which writes may be lost, and person.go lists when a person may be needed.
//
// One goroutine takes the steps, and owns the site and its machines. Everything that a process touches has a lock.
package lifecycle
