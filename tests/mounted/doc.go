// Package mounted tests the store on an application's own gRPC server, that of package appserver.
package mounted
