// Package web tests keys over HTTP in virtual time: on a member's own port, and on an
// application's server.
package web
