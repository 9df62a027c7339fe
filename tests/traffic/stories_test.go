package traffic

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var both = []index{byID, byWrite}

var stories = []story{
	{name: "migration", operations: []operation{migrateTable}},
	{name: "new key", operations: []operation{reencrypt}},
	{name: "range", operations: []operation{clearRange}},
	{name: "first index", indexed: true, declared: [2][]index{nil, {byWrite}},
		operations: []operation{build(byWrite), find, dropIndex}},
	{name: "unique index", indexed: true, declared: [2][]index{nil, {dormantByID}}, refuses: true, operations: []operation{build(byID)}},
	{name: "repair", indexed: true, before: both, declared: [2][]index{both, {byID}},
		operations: []operation{rebuild, verifyTable}},
	{name: "indexed migration", indexed: true, before: both, declared: [2][]index{both, {byID}}, operations: []operation{migrateIndexed}},
	{name: "table", indexed: true, before: both, declared: [2][]index{both, {byID}}, writers: []writer{visitors, twins},
		operations: []operation{clearTable}},
	{name: "selection", indexed: true, before: both, declared: [2][]index{both, {byID}}, writers: []writer{twins},
		operations: []operation{deleteWhere}},
	{name: "tenant", indexed: true, before: both, declared: [2][]index{both, {byID}}, writers: []writer{visitors, rotators, twins},
		resets: true, operations: []operation{resetTenant}},
	{name: "queue", jobs: true, operations: []operation{listJobs, moveJobs, purge, work}},
	{name: "blobs", writers: []writer{appenders}, operations: []operation{replaceLog, followLog, sweepBlobs, deleteLog}},
	{name: "store", operations: []operation{export, list, mirror, listLayers, load, lock, backup, scrub, compact}},
}

// untried has the functions that no story runs, by the reason.
var untried = map[string]string{
	"one request, or a part of the traffic": "Add Delete DeleteRange Enqueue Get GetMany Grant KeepAliveOnce Leader Members Proclaim Ready " +
		"Revision Revoke Set Stat Status Sync TimeToLive TryAcquire TryLock Txn UniqueID Update View",
	"one or two requests":                "Pause PauseGroup Resume ResumeGroup",
	"runs the code of Cancel or Migrate": "Abort MigrateByKey",
	"runs until it is stopped":           "Every KeepAlive Observe Repeat Run Watch",
	"works like Acquire and Release":     "Campaign Close Do Lock NewSession Resign ResumeSession Unlock",
	"changes the members":                "AcceptData AddNonvoter AddVoter Promote Remove Shutdown ShutdownWith TransferLeadership Upgrade",
	"calls no running store": "Ended ListArchive NewReadTx NewTx Recover ReinstateTimelines Restore RestoreArchive RetireTimelines " +
		"TraceWrites VerifyArchive WriteTrace",
}

// TestEveryOperationIsListed keeps a new function from being forgotten.
func TestEveryOperationIsListed(t *testing.T) {
	var known []string
	for _, names := range untried {
		known = append(known, strings.Fields(names)...)
	}
	for _, story := range stories {
		for _, op := range story.operations {
			known = append(known, strings.Fields(op.name)...)
		}
	}
	api, err := os.ReadFile("../../internal/lint/api.txt")
	calls := regexp.MustCompile(`(?m)^replkv(?:/kv|/blob|/queue|/client|/concurrency)?: (?:func|method \(.*?\)) (\w+)(?:\[.*?\])?\(ctx `).FindAllSubmatch(api, -1)
	if len(calls) == 0 {
		t.Fatalf("api.txt has no functions: %v", err)
	}
	for _, call := range calls {
		if !slices.Contains(known, string(call[1])) {
			t.Errorf("%s...) is neither in a story nor in untried", call[0])
		}
	}
}
