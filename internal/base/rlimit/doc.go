// Package rlimit reads the limits of the process.
package rlimit
