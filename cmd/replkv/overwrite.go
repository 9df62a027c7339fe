package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/cmd/replkv/internal/marking"
	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/internal/base/sealed"
	"github.com/replkv/replkv/internal/base/walk"
	"github.com/replkv/replkv/kv"
)

// indexHelp ends the help of the commands that write keys.
const indexHelp = `

In an indexed table, the command marks each record that it changes, so that lookups stay right. It refuses
to change a table with a unique index, unless you give --force. It recognizes a table whose Prefix ends
with one of /:_-.#|, and whose IndexPrefix is the default, if it may read that IndexPrefix.`

// The usages of --force.
const (
	forceIndexes = "change the records of an indexed table even if they cannot be marked, as with a unique index"
	forceValues  = "write plain text over an encrypted value, and " + forceIndexes
)

// forceFlag adds --force to a command that writes keys, and explains it in the help.
func forceFlag(cmd *cobra.Command, force *bool, usage string) {
	cmd.Long += indexHelp
	cmd.Flags().BoolVar(force, "force", false, usage)
	onlyOnCommandLine(cmd.Flags().Lookup("force"))
}

// prepareWrites returns the store for writes to the given keys and prefixes. It also describes the
// values of the keys in replaced, if the caller may read them. Both take one round trip together.
func (c *cluster) prepareWrites(ctx context.Context, force bool, written []kv.Range, replaced ...string) (*marking.Store, oldValues, error) {
	old := oldValues{}
	var readErr error
	var reading sync.WaitGroup
	if len(replaced) > 0 {
		reading.Go(func() { readErr = old.read(ctx, c.Client, replaced) })
	}
	store := marking.New(c.Client, c.credential, force)
	err := store.Find(ctx, written...)
	reading.Wait()
	if err == nil && !errors.Is(readErr, kv.ErrPermissionDenied) {
		err = readErr
	}
	return store, old, err
}

// oldValue describes the value that a write replaces. It is zero if the key does not exist.
type oldValue struct {
	key       string
	encrypted bool
	expires   bool
}

type oldValues map[string]oldValue

// read adds the keys that exist. If there are several, the member examines their values, which may
// be too large to download. A single key needs no Txn, which an access rule may refuse by its name.
func (old oldValues) read(ctx context.Context, db kv.KV, keys []string) error {
	if len(keys) == 1 {
		items, err := db.GetMany(ctx, keys...)
		for _, item := range items {
			old.add(item, sealed.Is(item.Value))
		}
		return err
	}
	var txn kv.Txn
	for _, key := range keys {
		get := kv.GetOp(kv.Key(key))
		get.KeysOnly = true
		txn.Then = append(txn.Then, get, kv.TxnOp(kv.Txn{If: records.ValueBegins(key, sealed.Magic)}))
	}
	res, err := db.Txn(ctx, txn)
	if errors.Is(err, kv.ErrTooLarge) {
		half := len(keys) / 2
		if err := old.read(ctx, db, keys[:half]); err != nil {
			return err
		}
		return old.read(ctx, db, keys[half:])
	}
	for pair := range slices.Chunk(res.Results, 2) {
		for _, item := range pair[0].Items {
			old.add(item, pair[1].Txn.Succeeded)
		}
	}
	return err
}

func (old oldValues) add(item kv.Item, encrypted bool) {
	old[item.Key] = oldValue{
		key:       item.Key,
		encrypted: encrypted,
		expires:   item.Lease != 0,
	}
}

// checkEncryption refuses to replace an encrypted value with a plain one.
func checkEncryption(old oldValue, value []byte) error {
	if old.encrypted && !sealed.Is(value) {
		return badUsage("%s has an encrypted value, and the command would store plain text, which the application may be unable to read; "+
			"make the change there, or give --force", line(old.key))
	}
	return nil
}

// checkKeys is how many keys checkRecords examines together.
const checkKeys = 2000

// checkRecords is like checkEncryption for a page of import or copy, as far as the caller may read its keys.
// One key that it may not read would fail the read of the others.
func checkRecords(ctx context.Context, l *records.Loader, page []records.Record) error {
	var plain []string
	for _, r := range page {
		if !sealed.Is(r.Value) && marking.MayRead(l.Rights, kv.Key(r.Key)) {
			plain = append(plain, r.Key)
		}
	}
	for keys := range slices.Chunk(plain, checkKeys) {
		// An export is sorted. Other keys may span the whole store.
		if slices.IsSorted(keys) && onlyPlain(ctx, l.DB, kv.Between(keys[0], keys[len(keys)-1]+"\x00")) {
			continue
		}
		tooLarge := func(err error) bool { return errors.Is(err, kv.ErrTooLarge) }
		err := walk.Divide(keys, tooLarge, func(keys []string) error { return checkEach(ctx, l.DB, keys) })
		if err != nil && !errors.Is(err, kv.ErrPermissionDenied) {
			return err
		}
	}
	return nil
}

// checkEach refuses plain text for the first of the keys that has an encrypted value.
func checkEach(ctx context.Context, db kv.KV, keys []string) error {
	if len(keys) == 1 { // the member's limits may allow no Txn even for that
		old := oldValues{}
		if err := old.read(ctx, db, keys); err != nil {
			return err
		}
		return checkEncryption(old[keys[0]], nil)
	}
	var txn kv.Txn
	for _, key := range keys {
		txn.Then = append(txn.Then, kv.TxnOp(kv.Txn{If: records.ValueBegins(key, sealed.Magic)}))
	}
	res, err := db.Txn(ctx, txn)
	for i, r := range res.Results {
		if r.Txn.Succeeded {
			return checkEncryption(oldValue{key: keys[i], encrypted: true}, nil)
		}
	}
	return err
}

// onlyPlain reports whether one comparison proves that r has no encrypted value. That works if r is empty,
// or if all its values sort before sealed.Magic, as text does.
func onlyPlain(ctx context.Context, db kv.KV, r kv.Range) bool {
	below := kv.Compare{
		Range:  r,
		Target: kv.TargetValue,
		Is:     kv.Less,
		Value:  []byte(sealed.Magic),
	}
	empty := kv.Compare{
		Range:  r,
		Target: kv.TargetVersion,
		Is:     kv.Equal,
	}
	res, err := db.Txn(ctx, kv.Txn{If: []kv.Compare{below}, Else: []kv.Op{kv.TxnOp(kv.Txn{If: []kv.Compare{empty}})}})
	return err == nil && (res.Succeeded || res.Results[0].Txn.Succeeded)
}

// noteRemovedTTL is for a write without a TTL that has replaced old.
func (a *app) noteRemovedTTL(old oldValue) {
	if old.expires {
		fmt.Fprintf(a.err, "warning: removed the TTL of %s, so the key no longer expires; set --keep-ttl keeps a TTL\n", line(old.key))
	}
}
