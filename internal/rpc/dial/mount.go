package dial

import (
	"fmt"

	"google.golang.org/grpc"

	"github.com/replkv/replkv/kv"
)

// CheckUnregistered returns kv.ErrAlreadyRegistered if one of the services is already registered on s. In that
// case, gRPC's RegisterService would exit the process. It would also exit if the server were
// already serving, which CheckUnregistered cannot detect. Call CheckUnregistered with all names before registering any
// service, so that the server is left unchanged on failure.
func CheckUnregistered(s grpc.ServiceRegistrar, services ...string) error {
	lister, ok := s.(interface {
		GetServiceInfo() map[string]grpc.ServiceInfo
	})
	if !ok { // s may be a wrapper that lacks this method
		return nil
	}
	have := lister.GetServiceInfo()
	for _, name := range services {
		if _, ok := have[name]; ok {
			return fmt.Errorf("service %s: %w", name, kv.ErrAlreadyRegistered)
		}
	}
	return nil
}
