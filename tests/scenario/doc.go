// Package scenario builds examples/node, runs clusters of real processes, and kills them. It
// contains only tests.
package scenario
