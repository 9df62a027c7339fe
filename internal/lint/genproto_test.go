//go:build tidy

package lint

// This import is never compiled. It keeps go mod tidy from dropping the requirement of genproto.
//
// Pebble's dependencies require a genproto from before its packages moved to modules of their own,
// and gRPC requires those modules. A workspace loads both, so without a newer genproto, a program
// in a repository with a go.work fails with "ambiguous import".
import _ "google.golang.org/genproto/protobuf/field_mask"
