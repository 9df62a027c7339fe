// Package firststeps tests the settings that a new user tries, and the end of a credential, in
// virtual time.
package firststeps
