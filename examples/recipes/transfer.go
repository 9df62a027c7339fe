package recipes

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/replkv/replkv"
)

// ErrFunds means that there is not enough money in the account.
var ErrFunds = errors.New("insufficient funds")

// Transfer moves money from one account to another. Either both accounts change or neither
// does.
//
// Each conflict makes the transaction run again, which costs time, so spread the writes over many keys.
func Transfer(ctx context.Context, db replkv.KV, from, to string, amount int) error {
	if amount <= 0 { // a negative amount would take money from the receiver
		return fmt.Errorf("the amount %d is not positive", amount)
	}
	_, err := db.Update(ctx, func(tx *replkv.Tx) error {
		if err := add(tx, "accounts/"+from, -amount); err != nil {
			return err
		}
		return add(tx, "accounts/"+to, amount)
	})
	return err
}

// add changes the number stored under key.
func add(tx *replkv.Tx, key string, n int) error {
	old, err := count(tx, key)
	if err != nil {
		return err
	}
	if old+n < 0 {
		return fmt.Errorf("%w: %s has %d", ErrFunds, key, old)
	}
	return tx.Set(key, []byte(strconv.Itoa(old+n)))
}

// count returns the number stored under key. It is 0 if the key does not exist.
func count(tx *replkv.Tx, key string) (int, error) {
	item, err := tx.Get(key)
	if errors.Is(err, replkv.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(item.Value))
}
