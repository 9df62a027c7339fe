package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
)

func (a *app) indexCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "index",
		Short:   "List and drop the indexes of tables",
		Example: "  replkv index ls",
	}
	cmd.AddCommand(withClient(timeout, &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List indexes",
		Args:  cobra.MaximumNArgs(1),
		Long: "List indexes. To find them, the command reads all other keys below PREFIX. It begins with the top folders,\n" +
			"and a terminal shows the indexes found so far. An index is incomplete until Build has finished.\n" +
			"It is lagging if a program that does not declare it has written records. Such a program leaves a mark for each record,\n" +
			"and lookups are slower because they also read the marks.",
		Example: "  replkv index ls users/",
	}, a.listIndexes),
		withClient(timeout, &cobra.Command{
			Use:   "drop TABLE NAME",
			Short: "Delete an index and its rows",
			Args:  cobra.ExactArgs(2),
			Long: "Delete an index and its rows. TABLE is as in replkv index ls. The records stay. The next Build that declares the index adds it\n" +
				"again, and lookups in it fail until then. Exit code 4 if there is no such index.",
			Example: "  replkv index drop users/ team",
		}, a.dropIndex))
	return cmd
}

func (a *app) listIndexes(ctx context.Context, db *cluster, args []string) error {
	found, err := a.search(ctx, db, inventory.Search{Prefix: listedPrefix(args), Indexes: true})
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]any{"indexes": append([]inventory.Index{}, found.Indexes...)})
	}
	t := newTable(a.out, "TABLE", "INDEX", "UNIQUE", "STATE", "MARKS")
	for _, x := range found.Indexes {
		t.row(cell(cmp.Or(x.Table, x.IndexPrefix)), cell(x.Name), map[bool]string{true: "yes", false: "no"}[x.Unique], x.State, fmt.Sprint(x.Marks))
	}
	return t.print()
}

func (a *app) dropIndex(ctx context.Context, db *cluster, args []string) error {
	table, name := args[0], args[1]
	for _, indexPrefix := range append(inventory.IndexPrefixes(table), table) {
		indexes, err := inventory.Listed(ctx, db, indexPrefix)
		if err != nil {
			return err
		}
		interrupted := false // an earlier drop has left rows
		for _, err := range db.Scan(ctx, kv.Prefix(indexPrefix+"rows/"+name+"/"), kv.Limit(1), kv.KeysOnly()) {
			interrupted = err == nil && indexPrefix != table
		}
		if !interrupted && !slices.ContainsFunc(indexes, func(x inventory.Index) bool { return x.Name == name }) {
			continue
		}
		// DropIndex does not touch the records, so any Prefix outside the index will do.
		elsewhere := string([]byte{indexPrefix[0] + 1})
		if err := (kv.IndexedTable[struct{}]{Store: db.Client, Prefix: elsewhere, IndexPrefix: indexPrefix}).DropIndex(ctx, name); err != nil {
			return err
		}
		return a.printResult(map[string]string{"table": table, "dropped": name}, fmt.Sprintf("dropped index %s of %s", line(name), line(table)))
	}
	return fmt.Errorf("table %s has no index %s: %w", line(table), line(name), kv.ErrNotFound)
}
