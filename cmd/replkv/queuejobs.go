package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// This file lists the jobs of a queue.

type rawJob = queue.Info[[]byte]

type jobJSON struct {
	ID          string      `json:"id"`
	State       queue.State `json:"state"`
	Attempts    int         `json:"attempts"`
	Error       string      `json:"error"`
	Due         time.Time   `json:"due,omitzero"`
	Started     time.Time   `json:"started,omitzero"`
	Worker      string      `json:"worker,omitempty"`
	Died        time.Time   `json:"died,omitzero"`
	Value       *string     `json:"value,omitempty"`
	ValueBase64 string      `json:"valueBase64,omitempty"`
}

func (a *app) jobsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "jobs QUEUE",
		Short: "List the jobs of a queue",
		Long: "List the jobs of a queue. The columns are the ID, the state, a time, the worker, the attempts, the last error and the value.\n" +
			"The time is when the job is due, has started or has died. A job that waits for its group has none.\n" +
			"Each state is read at its own revision, so a job that moves can be missing, or appear twice.\n" + queueNameHelp,
		Args:    cobra.ExactArgs(1),
		Example: "  replkv queue jobs mails/ --state running",
	}
	states := cmd.Flags().StringSlice("state", []string{"running", "ready", "delayed", "dead"}, "list only the jobs in this `STATE`")
	return withClient(patience, cmd, func(ctx context.Context, db *cluster, args []string) error {
		return a.listJobs(ctx, db, args[0], "jobs", "values/", *states, func(state string, j rawJob) string {
			when := "-"
			if t := cmp.Or(j.Started, j.Died, j.Due); !t.IsZero() {
				when = t.UTC().Format(time.RFC3339)
			}
			return state + "\t" + when + "\t" + cmp.Or(line(j.Worker), "-") + "\t"
		})
	})
}

func (a *app) listDead(ctx context.Context, db *cluster, args []string) error {
	return a.listJobs(ctx, db, args[0], "dead letters", "dead/", []string{"dead"}, func(string, rawJob) string { return "" })
}

// listJobs prints the jobs in the states. what names them, and folder is for meantQueue. columns returns
// the text that follows a job's ID.
func (a *app) listJobs(ctx context.Context, db *cluster, name, what, folder string, states []string, columns func(string, rawJob) string) error {
	prefix, _, err := meantQueue(ctx, db, name, folder)
	if err != nil {
		return err
	}
	if prefix != name {
		fmt.Fprintf(a.err, "these are the %s of queue %s\n", what, line(prefix))
	}
	none := true
	for _, state := range states {
		for j, err := range queueAt(db, prefix).Jobs(ctx, queue.State(state)) {
			none = false
			switch item := itemJSON(kv.Item{Value: j.Value}); {
			case err != nil:
			case a.json:
				err = a.printJSON(jobJSON{j.ID, queue.State(state), j.Attempts, j.LastError, j.Due, j.Started, j.Worker, j.Died, item.Value, item.ValueBase64})
			default:
				_, err = fmt.Fprintf(a.out, "%s\t%s%d attempts\t%s\t%s\n", line(j.ID), columns(state, j), j.Attempts, line(j.LastError), valueText(j.Value, line))
			}
			if err != nil {
				return err
			}
		}
	}
	if none {
		fmt.Fprintf(a.err, "no %s begin with %s; replkv queue ls shows the queues\n", what, line(name))
	}
	return nil
}
