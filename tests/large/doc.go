// Package large tests many clients with large values, and clients on slow links, against a member in
// a small container. It runs in virtual time, and counts messages. Package memory measures real processes.
package large
