package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/queue"
)

// This file lists the jobs of a queue.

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
	var all []string
	for _, state := range inventory.States {
		all = append(all, string(state))
	}
	names := cmd.Flags().StringSlice("state", all, "list only the jobs in this `STATE`")
	return withClient(timeout, cmd, func(ctx context.Context, db *cluster, args []string) error {
		var states []queue.State
		for _, name := range *names {
			states = append(states, queue.State(name))
		}
		return a.listJobs(ctx, db, args[0], "jobs", "values/", states, func(j inventory.Job) string {
			when := "-"
			if t := j.When(); !t.IsZero() {
				when = t.UTC().Format(time.RFC3339)
			}
			return string(j.State) + "\t" + when + "\t" + cmp.Or(line(j.Worker), "-") + "\t"
		})
	})
}

func (a *app) listDead(ctx context.Context, db *cluster, args []string) error {
	return a.listJobs(ctx, db, args[0], "dead letters", "dead/", []queue.State{queue.Dead}, func(inventory.Job) string { return "" })
}

// listJobs prints the jobs in the states. what names them, and folder is for meantQueue. columns returns
// the text that follows a job's ID.
func (a *app) listJobs(ctx context.Context, db *cluster, name, what, folder string, states []queue.State, columns func(inventory.Job) string) error {
	prefix, _, err := meantQueue(ctx, db, name, folder)
	if err != nil {
		return err
	}
	if prefix != name {
		fmt.Fprintf(a.err, "these are the %s of queue %s\n", what, line(prefix))
	}
	none := true
	for j, err := range inventory.Jobs(ctx, db.Client, prefix, states...) {
		none = false
		switch item := itemJSON(kv.Item{Value: j.Value}); {
		case err != nil:
		case a.json:
			err = a.printJSON(jobJSON{j.ID, j.State, j.Attempts, j.LastError, j.Due, j.Started, j.Worker, j.Died, item.Value, item.ValueBase64})
		default:
			_, err = fmt.Fprintf(a.out, "%s\t%s%d attempts\t%s\t%s\n", line(j.ID), columns(j), j.Attempts, line(j.LastError), valueText(j.Value, line))
		}
		if err != nil {
			return err
		}
	}
	if none {
		fmt.Fprintf(a.err, "no %s begin with %s; replkv queue ls shows the queues\n", what, line(name))
	}
	return nil
}
