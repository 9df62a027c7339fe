// Package tools pins the versions of replkv's development tools. It is a separate module, to keep
// generators and linters out of the dependencies that importers of replkv inherit.
//
// Run these commands in the root of the repository:
//
//	go -C tools run ./protogen                          # generate *.pb.go; CI checks that the tree stays clean
//	go -C tools run ./compat                            # compare the API, flags and metrics with the last release
//	go -C tools run ./release VERSION                   # check, build and tag a release
//	tools/tidy                                          # go mod tidy in every module
//	go tool -modfile=tools/go.mod staticcheck ./...     # lint the root module
package tools
