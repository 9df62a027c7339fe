package queue

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/replkv/replkv/kv"
)

// These are the keys below a queue's Prefix. Invariant: each job has a value, and exactly one key
// that is ready, delayed, running or dead. That key holds its history, and moves in a single
// transaction. So a worker never has to read past jobs that are running or finished.
const (
	valueKeys   = "values/"                // + ID
	waitingKeys = "waiting/"               // begins the next two, so that one watch covers both
	readyKeys   = waitingKeys + "ready/"   // + the time when it was added + "/" + ID
	delayedKeys = waitingKeys + "delayed/" // + the time when it is due + "/" + ID
	runningKeys = "running/"               // + worker + "/" + ID
	deadKeys    = "dead/"                  // + ID
	workerKeys  = "workers/"               // + worker; holds host:pid, and is attached to the worker's lease
	seenKeys    = "seen/"                  // + the key of Dedup; holds the ID, and has a TTL
	everyKeys   = "every/"                 // + the name that Repeat was given; holds when the latest period began
	latestKeys  = "latest/"                // + the same name; holds the ID of the latest job
	movedKeys   = "moved/"                 // + ID; a hint with a TTL, which holds the key that Reschedule gave the job
	uniqueKeys  = "unique/"                // + the beginning of an ID, and more; see mark.go
	turnKeys    = "turns/"                 // + the ID of the job that has its group's turn; holds when it became ready
	lineKeys    = delayedKeys + "~"        // + the beginning of an ID + "/" + a place + "/" + never + "/" + ID
	pausedKeys  = "paused/"                // alone for the queue; + the beginning of an ID for a group, and then holds its key
)

// streaksKey holds the streaks of a periodic job. It is beside the record, so that the same rights
// cover both.
func streaksKey(name string) string { return everyKeys + name + "/.streaks" }

func (q Queue[T]) keys() kv.KV { return kv.Sub(q.Store, q.Prefix) }

func (q Queue[T]) values() kv.Table[T] {
	return kv.Table[T]{Store: q.Store, Prefix: q.Prefix + valueKeys, Codec: q.Codec}
}

// stampLayout has a fixed width, so that times sort correctly.
const stampLayout = "20060102T150405.000000000"

func stamp(t time.Time) string { return t.UTC().Format(stampLayout) }

func readyKey(added, id string) string { return readyKeys + added + "/" + id }

// waitingKey returns the key for a job that begins to wait at this moment. A job from Enqueue gets
// firstKey instead, and one that may already have a waiting key needs nextKey.
func waitingKey(id string, delay time.Duration) string {
	if delay <= 0 {
		return readyKey(stamp(time.Now()), id)
	}
	return delayedKeys + stamp(time.Now().Add(delay)) + "/" + id
}

// delays divides the delayed keys into those that are due, and the rest.
func delays() (over, pending kv.Range) {
	all, now := kv.Prefix(delayedKeys), delayedKeys+stamp(time.Now())+"/\xff"
	return all.Before(now), all.After(now)
}

// history is the value of a job's moving key, in JSON. It is empty for a new job. A worker of an
// older release drops the fields that it does not know when it moves the job.
type history struct {
	Attempts int    `json:"attempts"`        // includes the one that is running
	Error    string `json:"error,omitempty"` // of the latest attempt that failed
	// Claimed is true if a worker without a lease has delayed the job in order to run it.
	Claimed bool `json:"claimed,omitempty"`
	// Alone is true if the job is suspected of killing its worker. While it waits, it must run
	// without neighbours. While it runs, it has none.
	Alone bool `json:"alone,omitempty"`
	// Blocked is true if the job is delayed only because one with the same key of Unique was running.
	Blocked bool `json:"blocked,omitempty"`
	// Deaths is how many of the latest attempts that counted have ended with their worker.
	Deaths int `json:"deaths,omitempty"`
	// Refunded is how many attempts the job has got back after deaths.
	Refunded int `json:"refunded,omitempty"`
	// Waits is how often a busy worker has set the job aside in order to run it alone.
	Waits int `json:"waits,omitempty"`
	// WrongKeys is how often the job's function has lacked an encryption key since the last attempt
	// that counted.
	WrongKeys int `json:"wrongKeys,omitempty"`
	// Since is when the job was claimed, became a dead letter or joined a line, in Unix milliseconds.
	Since int64 `json:"since,omitempty"`
	// Committed is the revision that a job in a line had before the command copied or imported it.
	Committed kv.Revision `json:"committed,omitempty"`
}

func (h history) setOp(key string) kv.Op {
	raw, _ := json.Marshal(h) // cannot fail for these types
	return kv.SetOp(key, raw)
}

// since returns Since, or the zero time if that is unknown.
func (h history) since() time.Time {
	if h.Since == 0 {
		return time.Time{}
	}
	return time.UnixMilli(h.Since)
}

// position is a job's moving key.
type position struct {
	history
	key    string
	rev    kv.Revision
	id     string
	due    time.Time // if it is waiting
	worker string    // if it is running
}

// idIn returns the ID in a moving key. It works for a key that cannot be parsed, too.
func idIn(key string) string { return key[strings.LastIndex(key, "/")+1:] }

func (q Queue[T]) parse(item kv.Item) (p position, err error) {
	parts := strings.Split(item.Key, "/")
	p = position{key: item.Key, rev: item.ModRevision, id: parts[len(parts)-1]}
	if strings.HasPrefix(item.Key, waitingKeys) {
		p.due, err = time.Parse(stampLayout, parts[len(parts)-2])
	} else if strings.HasPrefix(item.Key, runningKeys) {
		p.worker = parts[1]
	}
	if err == nil && len(item.Value) > 0 {
		err = json.Unmarshal(item.Value, &p.history)
	}
	if err != nil || p.id == "" {
		return p, notDone(fmt.Errorf("%w: key %q is not a job; delete it, or give the queue another Prefix", kv.ErrCorrupt, q.Prefix+item.Key))
	}
	return p, nil
}

// list returns the positions in r.
func (q Queue[T]) list(ctx context.Context, r kv.Range, opts ...kv.ScanOption) (out []position, err error) {
	for item, err := range q.keys().Scan(ctx, r, opts...) {
		if err != nil {
			return nil, err
		}
		p, err := q.parse(item)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// leave returns a transaction that replaces p's key with whatever ops do, unless the job has
// moved. It is safe to repeat, and a full store admits it with one small put.
func (p position) leave(ops ...kv.Op) kv.Txn {
	return kv.Txn{If: []kv.Compare{kv.RevisionIs(p.key, p.rev)}, Then: append([]kv.Op{kv.DeleteOp(kv.Key(p.key))}, ops...)}
}

// nextKey is waitingKey, but never returns p's own key, which a transaction could not both delete
// and put.
func (p position) nextKey(delay time.Duration) string {
	if key := waitingKey(p.id, delay); key != p.key {
		return key
	}
	return waitingKey(p.id, max(delay, 0)+time.Nanosecond)
}

// moveTo returns a transaction that makes the job wait under key, or makes it a dead letter.
func (p position) moveTo(key string, h history) kv.Txn {
	move := p.leave(h.setOp(key))
	switch {
	case !isUnique(p.id):
		return move
	case strings.HasPrefix(key, deadKeys):
		return with(move, replaceMark(p.markKey(), p.rev))
	}
	return with(move, replaceMark(p.markKey(), p.rev, setWaitingMark(key)))
}

// removeBare returns a transaction that deletes the job, but leaves its mark.
func (p position) removeBare() kv.Txn { return p.leave(kv.DeleteOp(kv.Key(valueKeys + p.id))) }

// remove returns a transaction that deletes the job.
func (p position) remove() kv.Txn {
	remove := p.removeBare()
	if isUnique(p.id) {
		return with(remove, replaceMark(p.markKey(), p.rev))
	}
	return remove
}

// defaultBackoff varies, so that jobs that have failed together do not all return together.
func defaultBackoff(attempt int) time.Duration {
	d := min(time.Second<<min(max(attempt-1, 0), 12), time.Hour)
	return d + rand.N(d/4)
}
