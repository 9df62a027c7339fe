package inventory

import "strings"

// These belong to the stored format of package queue.
const (
	readyKeys   = "waiting/ready/"
	delayedKeys = "waiting/delayed/"
	runningKeys = "running/"
	deadKeys    = "dead/"
	valueKeys   = "values/"
	workerKeys  = "workers/"
	hintKeys    = "moved/" // a hint can outlive its job
	LineKeys    = delayedKeys + "~"
	TurnKeys    = "turns/"
	PausedKeys  = "paused/"

	groupMark = "G0"

	idLength     = 26
	groupLength  = 14
	workerLength = 16
	stampLength  = 25
)

func inID(c byte) bool     { return '0' <= c && c <= '9' || 'A' <= c && c <= 'Z' }
func inWorker(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c && c <= 'f' }
func inStamp(c byte) bool  { return '0' <= c && c <= '9' || c == 'T' || c == '.' }

// OfQueue reports whether a key has the form of one that a queue writes for a job, a worker or a pause.
func OfQueue(key string) bool {
	_, kind := SplitQueueKey(key)
	return kind != ""
}

// SplitQueueKey returns the prefix of a key's queue, and the kind of key that follows the prefix,
// such as deadKeys. The kind is "" if the key is not a queue's. A search calls SplitQueueKey for
// every key in the store, for which a regular expression is too slow.
func SplitQueueKey(key string) (prefix, kind string) {
	if folder, ok := cutName(key, workerLength, inWorker); ok {
		return cutKind(folder, workerKeys)
	}
	folder, ok := cutName(key, idLength, inID)
	if !ok {
		if folder, ok := cutName(key, groupLength, inID); ok && strings.HasPrefix(key[len(folder):], groupMark) {
			key = folder
		}
		return cutKind(key, PausedKeys)
	}
	if strings.HasPrefix(key[len(folder):], groupMark) {
		if prefix, ok := strings.CutSuffix(folder, TurnKeys); ok {
			return prefix, TurnKeys
		}
		if i := strings.LastIndex(folder, LineKeys+key[len(folder):][:groupLength]); i >= 0 {
			return folder[:i], LineKeys
		}
	}
	parent := strings.TrimSuffix(folder, "/")
	// A queue's prefix and "dead" can together look like the name of a worker.
	if above, ok := cutName(parent, workerLength, inWorker); ok && strings.HasSuffix(above, runningKeys) {
		return cutKind(above, runningKeys)
	}
	if above, ok := cutName(parent, stampLength, inStamp); ok {
		return cutKind(above, readyKeys, delayedKeys)
	}
	return cutKind(folder, deadKeys, valueKeys, hintKeys)
}

// WorkerOf returns the key of the worker that runs a job. ok is false unless key is that of a running job.
func WorkerOf(key string) (worker string, ok bool) {
	prefix, kind := SplitQueueKey(key)
	if kind != runningKeys {
		return "", false
	}
	return prefix + workerKeys + key[len(prefix+kind):][:workerLength], true
}

// cutName returns the folder of a key, if exactly n valid bytes follow the key's last slash.
func cutName(key string, n int, valid func(byte) bool) (folder string, ok bool) {
	start := len(key) - n
	if start < 1 || key[start-1] != '/' {
		return "", false
	}
	for i := start; i < len(key); i++ {
		if !valid(key[i]) {
			return "", false
		}
	}
	return key[:start], true
}

func cutKind(folder string, kinds ...string) (prefix, kind string) {
	for _, kind := range kinds {
		if prefix, ok := strings.CutSuffix(folder, kind); ok {
			return prefix, kind
		}
	}
	return "", ""
}
