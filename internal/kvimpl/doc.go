// Package kvimpl implements the calls that are made of other calls, for both the embedded store and
// the remote client: View, Update, ClearRange and KeepAlive.
package kvimpl
