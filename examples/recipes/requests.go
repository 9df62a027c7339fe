package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/replkv/replkv"
)

// NewRequest returns an ID for a new request. The client sends the same ID every time it repeats
// the request.
//
// The ID begins with the hour, so that old answers can be deleted together. That takes less CPU time than a TTL for each.
func NewRequest() string { return hour(0) + rand.Text() }

// hour returns the prefix of the IDs of requests made that many hours ago.
func hour(ago int) string {
	return time.Now().Add(-time.Duration(ago) * time.Hour).UTC().Format("2006-01-02T15/")
}

// ErrTooOld means that a request or a task is so old that the record of it may already be gone.
var ErrTooOld = errors.New("request is too old")

// ErrRequestID means that an ID does not begin with an hour, or with one that is still far away.
// ForgetRequests would not delete its answer.
var ErrRequestID = errors.New("invalid request ID")

// DoOnce runs fn in an Update that also saves fn's answer. If the request has already been
// executed, DoOnce returns the saved answer instead. If fn returns an error, nothing is written,
// and the client may repeat the request.
//
// To refuse a request for good, have fn return a nil error and an answer such as "insufficient funds". If clients may use
// an ID for two different requests, save a hash of the request with the answer, and compare it.
//
// If the store refuses the write, nothing is saved, and the client can repeat the request with the same ID. Above the
// quota, saved answers are still returned, and old ones can still be deleted.
func DoOnce(ctx context.Context, db replkv.KV, request string, fn func(*replkv.Tx) (answer string, err error)) (answer string, err error) {
	if request >= hour(-2) { // allows for a client whose clock is an hour ahead
		return "", ErrRequestID
	}
	if request < hour(24) {
		return "", ErrTooOld
	}
	_, err = db.Update(ctx, func(tx *replkv.Tx) error {
		saved, err := tx.Get("requests/" + request)
		if !errors.Is(err, replkv.ErrNotFound) {
			answer = string(saved.Value)
			return err
		}
		if answer, err = fn(tx); err != nil {
			return err
		}
		return tx.Set("requests/"+request, []byte(answer))
	})
	return answer, err
}

// ForgetRequests deletes the answers that DoOnce no longer needs. It keeps them for an extra hour,
// because the members' clocks may differ. Call it every hour.
func ForgetRequests(ctx context.Context, db *replkv.DB) error {
	_, err := db.ClearRange(ctx, replkv.Between("requests/", "requests/"+hour(25)))
	return err
}
