package service

import (
	"cmp"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// A newer client may send a field that this member does not know, such as a condition or an expiry.
// A write that ignored the field would succeed and do something else than the client asked for.

// reads lists the unary methods that change nothing. They may ignore unknown fields.
var reads = map[string]bool{"Get": true, "GetMany": true, "Count": true, "Revision": true, "TimeToLive": true, "Status": true, "Members": true}

// knownFields returns an error if a write request, or a message in it, has an unknown field. It
// skips the operations of a WriteRequest, because writeOf refuses them individually.
//
// The nested messages are listed by hand, because reflection is too slow for every write.
// TestUnknownFields fails if one is missing.
func knownFields(m proto.Message) error {
	r := m.ProtoReflect()
	if !r.IsValid() {
		return nil
	}
	if raw := r.GetUnknown(); len(raw) > 0 {
		field, _, _ := protowire.ConsumeTag(raw)
		return invalid("this member does not know field %d of %s; upgrade the member, or do not use the feature that sets the field", field, r.Descriptor().Name())
	}
	switch m := m.(type) {
	case *replkvv1.WriteOperation:
		switch op := m.GetOperation().(type) {
		case *replkvv1.WriteOperation_Set:
			return knownFields(op.Set)
		case *replkvv1.WriteOperation_Add:
			return knownFields(op.Add)
		case *replkvv1.WriteOperation_Delete:
			return knownFields(op.Delete)
		case *replkvv1.WriteOperation_DeleteRange:
			return knownFields(op.DeleteRange)
		case *replkvv1.WriteOperation_Txn:
			return knownFields(op.Txn)
		case *replkvv1.WriteOperation_Grant:
			return knownFields(op.Grant)
		case *replkvv1.WriteOperation_Recreate:
			return knownFields(op.Recreate)
		case *replkvv1.WriteOperation_Revoke:
			return knownFields(op.Revoke)
		}
	case *replkvv1.Operation:
		switch op := m.GetOperation().(type) {
		case *replkvv1.Operation_Put:
			return knownFields(op.Put)
		case *replkvv1.Operation_Add:
			return knownFields(op.Add)
		case *replkvv1.Operation_Get:
			return knownFields(op.Get)
		case *replkvv1.Operation_Delete:
			return knownFields(op.Delete)
		case *replkvv1.Operation_Txn:
			return knownFields(op.Txn)
		}
	case *replkvv1.TxnRequest:
		return cmp.Or(allKnown(m.GetIf()), allKnown(m.GetThen()), allKnown(m.GetOtherwise()))
	case interface{ GetCondition() *replkvv1.Condition }:
		if c := m.GetCondition(); c != nil {
			return knownFields(c)
		}
	case interface{ GetRange() *replkvv1.Range }:
		return knownFields(m.GetRange())
	}
	return nil
}

func allKnown[M proto.Message](list []M) error {
	for _, m := range list {
		if err := knownFields(m); err != nil {
			return err
		}
	}
	return nil
}
