// Package crowds tests many callers of one client, behind proxies and names that lead to several
// members. It runs in virtual time.
package crowds
