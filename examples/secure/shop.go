package main

import (
	"context"
	"crypto/subtle"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/replkv/replkv"
)

// shop is the application's own service.
type shop struct {
	db    *replkv.DB
	token string
}

func (s *shop) hasToken(ctx context.Context) bool {
	got := metadata.ValueFromIncomingContext(ctx, "authorization")
	return len(got) == 1 && subtle.ConstantTimeCompare([]byte(got[0]), []byte("Bearer "+s.token)) == 1
}

// authorize lets the store's clients read everything, but write only the catalog.
func (s *shop) authorize(ctx context.Context, a replkv.Access) error {
	if !s.hasToken(ctx) {
		return errors.New("missing or wrong token")
	}
	if a.Kind != replkv.AccessRead && !a.Within(replkv.Prefix("catalog/")) {
		return errors.New("clients may only write keys that begin with catalog/")
	}
	return nil
}

// Order counts an order for an article, and returns how many that article has.
func (s *shop) Order(ctx context.Context, article *wrapperspb.StringValue) (*wrapperspb.Int64Value, error) {
	if !s.hasToken(ctx) {
		return nil, status.Error(codes.Unauthenticated, "missing or wrong token")
	}
	orders, err := s.db.Add(ctx, "orders/"+article.GetValue(), 1)
	return wrapperspb.Int64(orders), err
}

const orderMethod = "/shop.Shop/Order"

// shopService stands in for the code that protoc generates for your service.
var shopService = grpc.ServiceDesc{ServiceName: "shop.Shop", HandlerType: (*any)(nil),
	Methods: []grpc.MethodDesc{{MethodName: "Order", Handler: handleOrder}}}

func handleOrder(srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	article := new(wrapperspb.StringValue)
	if err := decode(article); err != nil {
		return nil, err
	}
	order := func(ctx context.Context, _ any) (any, error) { return srv.(*shop).Order(ctx, article) }
	if intercept == nil {
		return order(ctx, article)
	}
	return intercept(ctx, article, &grpc.UnaryServerInfo{Server: srv, FullMethod: orderMethod}, order)
}
