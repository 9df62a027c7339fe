package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/upkeep/inventory"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// rawCodec reads values as they are stored.
type rawCodec struct{}

func (rawCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }

func (rawCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = data
	return nil
}

type rawQueue = queue.Queue[[]byte]

func queueAt(db *cluster, prefix string) rawQueue {
	return rawQueue{Store: db.Client, Prefix: prefix, Codec: rawCodec{}}
}

// meantQueue returns the prefix of the queue that a user means by name. That is name itself, unless
// it has no jobs, and name with a separator has dead letters.
func meantQueue(ctx context.Context, db *cluster, name string) (string, error) {
	for _, prefix := range []string{name, name + "/", name + ":"} {
		switch n, err := queueAt(db, prefix).Counts(ctx); {
		case errors.Is(err, kv.ErrPermissionDenied) && prefix != name:
		case err != nil:
			return "", err
		case n.Dead > 0, prefix == name && n != (queue.Counts{}):
			return prefix, nil
		}
	}
	return name, nil
}

func (a *app) queueCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "queue", Short: "List job queues, and retry or discard dead letters (jobs that have failed for good)", Example: "  replkv queue ls"}
	cmd.AddCommand(withClient(patience, &cobra.Command{Use: "ls [PREFIX]", Short: "List the queues that have jobs or workers", Args: cobra.MaximumNArgs(1),
		Long: "List the queues that have jobs or workers. It reads all other keys below PREFIX to find them.\n" +
			"It begins with the top folders, and a terminal shows the queues found so far.", Example: "  replkv queue ls tenants/a/"}, a.listQueues),
		withClient(patience, &cobra.Command{Use: "dead QUEUE", Short: "List the dead letters of a queue", Args: cobra.ExactArgs(1),
			Example: "  replkv queue dead mails/"}, a.listDead),
		a.deadCommand("retry", "Put dead letters back into their queue", rawQueue.Retry),
		a.deadCommand("discard", "Delete dead letters", rawQueue.Discard))
	return cmd
}

func (a *app) listQueues(ctx context.Context, db *cluster, args []string) error {
	found, err := a.search(ctx, db, inventory.Search{Prefix: append(args, "")[0], Queues: true})
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]any{"queues": append([]inventory.Queue{}, found.Queues...)})
	}
	t := newTable(a.out, "QUEUE", "READY", "DELAYED", "RUNNING", "DEAD")
	for _, q := range found.Queues {
		t.row(cell(q.Prefix), fmt.Sprint(q.Ready), fmt.Sprint(q.Delayed), fmt.Sprint(q.Running), fmt.Sprint(q.Dead))
	}
	return t.print()
}

func (a *app) listDead(ctx context.Context, db *cluster, args []string) error {
	prefix, err := meantQueue(ctx, db, args[0])
	if err != nil {
		return err
	}
	if prefix != args[0] {
		fmt.Fprintf(a.err, "these are the dead letters of queue %s\n", line(prefix))
	}
	none := true
	for d, err := range queueAt(db, prefix).DeadLetters(ctx) {
		none = false
		switch item := itemJSON(kv.Item{Value: d.Value}); {
		case err != nil:
		case a.json:
			err = a.printJSON(struct {
				ID          string  `json:"id"`
				Attempts    int     `json:"attempts"`
				Error       string  `json:"error"`
				Value       *string `json:"value,omitempty"`
				ValueBase64 string  `json:"valueBase64,omitempty"`
			}{d.ID, d.Attempts, d.LastError, item.Value, item.ValueBase64})
		default:
			_, err = fmt.Fprintf(a.out, "%s\t%d attempts\t%s\t%s\n", line(d.ID), d.Attempts, line(d.LastError), valueText(d.Value, line))
		}
		if err != nil {
			return err
		}
	}
	if none {
		fmt.Fprintf(a.err, "no dead letters begin with %s; replkv queue ls shows the queues\n", line(args[0]))
	}
	return nil
}

func (a *app) deadCommand(verb, short string, do func(rawQueue, context.Context, string) error) *cobra.Command {
	var all bool
	cmd := withClient(patience, &cobra.Command{Use: verb + " QUEUE [ID...]", Short: short, Args: cobra.MinimumNArgs(1),
		Long: short + ". Exit code 4 if there is no such dead letter.\n" +
			"QUEUE may be mails for the prefix mails/, unless a queue with the exact prefix mails has jobs.\nWith --all, write the exact prefix.",
		Example: "  replkv queue " + verb + " mails/ --all"},
		func(ctx context.Context, db *cluster, args []string) error {
			ids := args[1:]
			if all == (len(ids) > 0) {
				return badUsage("give either IDs or --all")
			}
			prefix, err := meantQueue(ctx, db, args[0])
			if err != nil {
				return err
			}
			if all && prefix != args[0] { // an ID belongs to one queue, but --all must not hit a queue by a guess
				return fmt.Errorf("queue %s has no dead letters, but queue %s has; give that name in full: %w", line(args[0]), line(prefix), kv.ErrNotFound)
			}
			q := queueAt(db, prefix)
			if all {
				keys := kv.Sub(db.Client, prefix+"dead/")
				for item, err := range keys.Scan(ctx, kv.All(), kv.KeysOnly()) {
					if err != nil {
						return err
					}
					if inventory.OfQueue("dead/"+item.Key) && !strings.Contains(item.Key, "/") {
						ids = append(ids, item.Key)
					}
				}
			}
			done := 0
			for _, id := range ids {
				switch err := do(q, ctx, id); {
				case err == nil:
					done++
				case !all || !errors.Is(err, kv.ErrNotFound):
					return fmt.Errorf("dead letter %s of queue %s: %w; %d before it are done", line(id), line(prefix), err, done)
				}
			}
			if done == 0 {
				return fmt.Errorf("queue %s has no dead letters: %w", line(args[0]), kv.ErrNotFound)
			}
			if a.json {
				return a.printJSON(map[string]int{"jobs": done})
			}
			_, err = fmt.Fprintf(a.out, "%s: %d dead letters\n", verb, done)
			return err
		})
	cmd.Flags().BoolVar(&all, "all", false, verb+" all dead letters of the queue")
	return cmd
}
