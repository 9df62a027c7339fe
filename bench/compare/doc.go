// Command compare runs the systems in interleaved rounds, each in its own process. It prints the
// medians, and whether the results are valid.
package main
