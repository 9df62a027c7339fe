package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/base/lockkey"
	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
)

// queueFolders are the folders of which one has keys if a queue has jobs, workers or pauses.
var queueFolders = []string{"dead/", "values/", "workers/", "paused/"}

// meantQueue returns the prefix of the queue that a user means by name. That is name itself, unless
// it is no queue, and name with a separator has keys in one of the folders.
func meantQueue(ctx context.Context, db *cluster, name string, folders ...string) (prefix string, exists bool, _ error) {
	look := queueFolders
	for _, prefix := range []string{name, name + "/", name + ":"} {
		for _, folder := range look {
			for item, err := range db.Scan(ctx, kv.Prefix(prefix+folder), kv.KeysOnly(), kv.Limit(1)) {
				owner, _ := inventory.SplitQueueKey(item.Key)
				if (err == nil && owner == prefix) || (err != nil && !errors.Is(err, kv.ErrPermissionDenied)) {
					return prefix, true, err
				}
			}
		}
		look = folders
	}
	return name, false, nil
}

// idleFolders are the folders in which a queue without jobs, workers and pauses can have keys.
var idleFolders = []string{"every/", "latest/", "moved/", "seen/", "turns/", "unique/"}

// checkIdleQueue refuses a prefix that has keys, unless they can be those of a queue.
func (a *app) checkIdleQueue(ctx context.Context, db *cluster, prefix string) error {
	if strings.TrimRight(prefix, "/:") == prefix { // the separator is probably missing
		return fmt.Errorf("queue %s has no jobs or workers; give its prefix in full, such as mails/: %w", line(prefix), kv.ErrNotFound)
	}
	for e, err := range kv.List(ctx, db, prefix, "/") {
		if err != nil {
			return err
		}
		isLock := lockkey.Is(e.Key, e.Lease) && len(e.Value) == 0 // with a value, it may be a record
		if isLock || slices.Contains(idleFolders, e.Key[len(prefix):]) {
			continue
		}
		found, err := a.search(ctx, db, inventory.Search{Prefix: prefix, Queues: true})
		var below []string
		for _, q := range found.Queues {
			below = append(below, line(q.Prefix))
		}
		if err != nil || slices.Contains(below, line(prefix)) { // its first job may have arrived just now
			return err
		}
		return fmt.Errorf("%s is not a queue, but has other keys, such as %s; the queues below it are: %s: %w",
			line(prefix), line(e.Key), cmp.Or(strings.Join(below, ", "), "none"), kv.ErrNotFound)
	}
	return nil
}

const queueNameHelp = "QUEUE may be mails for the prefix mails/, unless there is a queue with the exact prefix mails."

func (a *app) queueCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "queue",
		Short:   "List job queues and their jobs, pause them, abort jobs, and retry or discard dead letters",
		Example: "  replkv queue ls",
	}
	cmd.AddCommand(withClient(timeout, &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List the queues that have jobs, workers or pauses",
		Args:  cobra.MaximumNArgs(1),
		Long: "List the queues that have jobs, workers or pauses. It reads all other keys below PREFIX to find them.\n" +
			"It begins with the top folders, and a terminal shows the queues found so far.",
		Example: "  replkv queue ls tenants/a/",
	}, a.listQueues),
		a.jobsCommand(),
		withClient(timeout, &cobra.Command{
			Use:     "dead QUEUE",
			Short:   "List the dead letters of a queue (jobs that have failed for good)",
			Args:    cobra.ExactArgs(1),
			Example: "  replkv queue dead mails/",
		}, a.listDead),
		a.deadCommand("retry", "Put dead letters back into their queue", inventory.RawQueue.Retry),
		a.deadCommand("discard", "Delete dead letters", inventory.RawQueue.Discard),
		a.abortCommand(),
		a.pauseCommand("pause", "Keep workers from taking the jobs of a queue or a group; running jobs go on", inventory.RawQueue.Pause, inventory.RawQueue.PauseGroup),
		a.pauseCommand("resume", "End the pause of a queue or a group", inventory.RawQueue.Resume, inventory.RawQueue.ResumeGroup))
	return cmd
}

func (a *app) listQueues(ctx context.Context, db *cluster, args []string) error {
	found, err := a.search(ctx, db, inventory.Search{Prefix: listedPrefix(args), Queues: true})
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]any{"queues": append([]inventory.Queue{}, found.Queues...)})
	}
	t := newTable(a.out, "QUEUE", "READY", "DELAYED", "RUNNING", "DEAD", "PAUSED")
	for _, q := range found.Queues {
		paused := "no"
		if q.Paused {
			paused = "yes"
		}
		if n := len(q.PausedGroups); n > 0 { // -o json names them all
			paused += fmt.Sprintf("; groups: %d, such as %q", n, q.PausedGroups[:min(n, 5)])
		}
		t.row(cell(q.Prefix), fmt.Sprint(q.Ready), fmt.Sprint(q.Delayed), fmt.Sprint(q.Running), fmt.Sprint(q.Dead), paused)
	}
	return t.print()
}

func (a *app) deadCommand(verb, short string, do func(inventory.RawQueue, context.Context, string) error) *cobra.Command {
	var all bool
	cmd := withClient(timeout, &cobra.Command{
		Use:     verb + " QUEUE [ID...]",
		Short:   short,
		Args:    cobra.MinimumNArgs(1),
		Long:    short + ". Exit code 4 if there is no such dead letter.\n" + queueNameHelp + "\nWith --all, write the exact prefix.",
		Example: "  replkv queue " + verb + " mails/ --all"},
		func(ctx context.Context, db *cluster, args []string) error {
			ids := args[1:]
			if all == (len(ids) > 0) {
				return badUsage("give either IDs or --all")
			}
			prefix, _, err := meantQueue(ctx, db, args[0], "dead/")
			if err != nil {
				return err
			}
			if all && prefix != args[0] { // an ID belongs to one queue, but --all must not hit a queue by a guess
				return fmt.Errorf("queue %s has no dead letters, but queue %s has; give that name in full: %w", line(args[0]), line(prefix), kv.ErrNotFound)
			}
			q := inventory.QueueAt(db.Client, prefix)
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

func (a *app) abortCommand() *cobra.Command {
	return withClient(timeout, &cobra.Command{
		Use:     "abort QUEUE ID",
		Short:   "Delete a job that waits or runs, and end the context of its attempt",
		Long:    "Delete a job that waits or runs, and end the context of its attempt. Exit code 4 if there is no such job.\n" + queueNameHelp,
		Args:    cobra.ExactArgs(2),
		Example: "  replkv queue abort mails/ G0KQ3ZJ5Y6XW2NB4T7CD5MHR3A",
	}, func(ctx context.Context, db *cluster, args []string) error {
		prefix, _, err := meantQueue(ctx, db, args[0], "values/")
		if err == nil {
			err = inventory.QueueAt(db.Client, prefix).Abort(ctx, args[1])
		}
		if errors.Is(err, kv.ErrNotFound) {
			return fmt.Errorf("no job %s waits or runs in queue %s: %w", line(args[1]), line(prefix), kv.ErrNotFound)
		}
		return err
	})
}

func (a *app) pauseCommand(verb, short string, all func(inventory.RawQueue, context.Context) error, one func(inventory.RawQueue, context.Context, string) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:     verb + " QUEUE",
		Short:   short,
		Long:    short + ". It then shows the queue, as ls does.\n" + queueNameHelp,
		Args:    cobra.ExactArgs(1),
		Example: "  replkv queue " + verb + " hooks/ --group endpoint-7",
	}
	group := cmd.Flags().String("group", "", verb+" only the jobs with this `KEY` of queue.Group")
	return withClient(timeout, cmd, func(ctx context.Context, db *cluster, args []string) error {
		prefix, exists, err := meantQueue(ctx, db, args[0], queueFolders...)
		if err == nil && !exists {
			err = a.checkIdleQueue(ctx, db, prefix)
		}
		switch {
		case err != nil:
			return err
		case cmd.Flags().Changed("group"): // an empty key is an error, and must not stand for the whole queue
			err = one(inventory.QueueAt(db.Client, prefix), ctx, *group)
		default:
			err = all(inventory.QueueAt(db.Client, prefix), ctx)
		}
		if err != nil {
			return err
		}
		return a.listQueues(ctx, db, []string{prefix + "*"}) // this shows a mistyped name or key
	})
}
