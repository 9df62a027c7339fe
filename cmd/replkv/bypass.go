package main

import (
	"context"
	"time"

	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/internal/upkeep/inventory"
	"github.com/replkv/replkv/kv"
)

// indexCheckTimeout lets a command exit within a second of its result.
const indexCheckTimeout = 900 * time.Millisecond

// warnOfIndexes names the tables whose indexes a write to keys or prefixes has bypassed. It asks
// nothing if only the member knows the caller's rights, because the member might log a refusal.
// That is the case with certificates of the operator's own authority. It finds only tables with the
// default IndexPrefix, and only if the caller may read that.
func (a *app) warnOfIndexes(ctx context.Context, db *cluster, written ...kv.Range) {
	if db.ca != "" && db.credential == nil {
		return
	}
	var touched inventory.Touches
	for _, keys := range written {
		if key, single := keys.Single(); single {
			touched.Add(key)
		} else {
			prefix, _, _ := keys.Bounds()
			touched.AddPrefix(prefix)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, indexCheckTimeout)
	defer cancel()
	records.WarnOfIndexes(ctx, db, db.credential, &touched, a.err)
}

// writtenBy returns the keys and prefixes that a transaction has changed.
func writtenBy(txn *kv.Txn, res kv.TxnResult) (written []kv.Range) {
	ops := txn.Else
	if res.Succeeded {
		ops = txn.Then
	}
	for i, op := range ops[:min(len(ops), len(res.Results))] {
		if op.Kind != kv.OpGet && (op.Kind != kv.OpDelete || res.Results[i].Count > 0) {
			written = append(written, op.Range)
		}
	}
	return written
}
