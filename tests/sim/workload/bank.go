package workload

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/concurrency"
)

// bank transfers money between accounts, using both Update and Txn. The total must be correct at
// every revision. Each transfer writes a receipt, which shows whether the transfer was executed.
type bank struct{}

const (
	accounts    = 5
	money       = accounts * 100
	bankClients = 3
)

func account(i int) string { return fmt.Sprintf("account/%d", i) }

func number(it replkv.Item) int {
	n, _ := strconv.Atoi(string(it.Value))
	return n
}

func (b *bank) begin(ctx context.Context, r *Load) error {
	op := &Op{Kind: kindUpdate, Puts: map[string]string{}}
	for i := range accounts {
		op.Puts[account(i)] = strconv.Itoa(money / accounts)
	}
	return r.note(op, func() (err error) {
		op.Revision, err = r.firstUp().Update(ctx, func(tx *replkv.Tx) (err error) {
			for key, value := range op.Puts {
				err = errors.Join(err, tx.Set(key, []byte(value)))
			}
			return err
		})
		return err
	})
}

func (b *bank) clients(r *Load) (out []func(context.Context)) {
	for range bankClients {
		out = append(out, (&teller{client: r.newCaller()}).run)
	}
	return out
}

func (b *bank) settle(ctx context.Context, r *Load) {
	w := &teller{client: r.newCaller()}
	for range 3 {
		w.look(ctx)
	}
}

// check adds up the money at every revision where all balances are known. After a revision that no
// watch received, an account's balance is unknown until the account is written again.
func (b *bank) check(r *Load) {
	if r.past == nil {
		return
	}
	held := map[string]int{}
	for rev := r.past.start + 1; rev <= r.past.final; rev++ {
		if _, seen := r.past.events[rev]; !seen {
			clear(held)
		}
		for _, e := range r.past.events[rev] {
			if strings.HasPrefix(e.Item.Key, "account/") {
				held[e.Item.Key] = number(e.Item)
			}
		}
		sum := 0
		for _, n := range held {
			sum += n
		}
		if len(held) == accounts && sum != money {
			r.fail("at revision %d there are %d, not %d: %v", rev, sum, money, held)
		}
	}
}

// teller is a client of the bank.
type teller struct {
	*client
	made int
}

func (w *teller) run(ctx context.Context) {
	for ctx.Err() == nil {
		from, to, amount := w.rng.IntN(accounts), w.rng.IntN(accounts), 1+w.rng.IntN(30)
		switch {
		case w.rng.IntN(4) == 0 || from == to:
			w.look(ctx)
		case w.rng.IntN(2) == 0:
			w.update(ctx, account(from), account(to), amount)
		default:
			w.txn(ctx, account(from), account(to), amount)
		}
		w.rest(ctx)
	}
}

var errPoor = &replkv.Error{Op: "transfer", Outcome: replkv.OutcomeNotDone, Err: errors.New("not enough money")}

// transfer returns the values that a transfer writes.
func (w *teller) transfer(from, to replkv.Item, amount int) map[string]string {
	return map[string]string{from.Key: strconv.Itoa(number(from) - amount), to.Key: strconv.Itoa(number(to) + amount),
		fmt.Sprintf("receipt/%d/%d", w.number, w.made): fmt.Sprint(amount)}
}

func (w *teller) update(ctx context.Context, from, to string, amount int) {
	w.made++
	op := &Op{Kind: kindUpdate}
	w.do(ctx, op, func(ctx context.Context, db concurrency.Store) (err error) {
		op.Revision, err = db.Update(ctx, func(tx *replkv.Tx) error {
			op.Puts = nil
			a, err := tx.Get(from)
			if err != nil {
				return err
			}
			b, err := tx.Get(to)
			if err != nil {
				return err
			}
			op.Read = map[string]replkv.Item{from: a, to: b}
			if number(a) < amount {
				return errPoor
			}
			op.Puts = w.transfer(a, b, amount)
			for key, value := range op.Puts {
				err = errors.Join(err, tx.Set(key, []byte(value)))
			}
			return err
		})
		return err
	})
}

// txn makes a transfer without Update: it reads the accounts, and then writes them in a Txn on
// condition that they have not changed.
func (w *teller) txn(ctx context.Context, from, to string, amount int) {
	w.made++
	read := &Op{Kind: kindView}
	err := w.do(ctx, read, func(ctx context.Context, db concurrency.Store) error {
		return db.View(ctx, func(tx *replkv.ReadTx) error {
			read.Revision, read.Read = tx.Revision(), map[string]replkv.Item{}
			for _, key := range []string{from, to} {
				item, err := tx.Get(key)
				if err != nil {
					return err
				}
				read.Read[key] = item
			}
			return nil
		})
	})
	if err != nil || number(read.Read[from]) < amount {
		return
	}
	w.rest(ctx)
	a, b := read.Read[from], read.Read[to]
	op := &Op{Kind: kindTxn, Puts: w.transfer(a, b, amount), When: []replkv.Compare{replkv.ValueIs(from, a.Value), replkv.RevisionIs(to, b.ModRevision)}}
	t := replkv.Txn{If: op.When}
	for key, value := range op.Puts {
		t.Then = append(t.Then, replkv.SetOp(key, []byte(value)))
	}
	w.do(ctx, op, func(ctx context.Context, db concurrency.Store) error {
		res, err := db.Txn(ctx, t)
		op.Revision = res.Revision
		if err == nil && !res.Succeeded {
			w.r.count(CountConflicts)
			return &replkv.Error{Op: "transfer", Outcome: replkv.OutcomeNotDone, Err: replkv.ErrConflict}
		}
		return err
	})
}

// look checks the total.
func (w *teller) look(ctx context.Context) {
	sum := func(read map[string]replkv.Item) (n int) {
		for _, it := range read {
			n += number(it)
		}
		return n
	}
	op := &Op{Kind: kindUpdate}
	err := w.do(ctx, op, func(ctx context.Context, db concurrency.Store) (err error) {
		if w.rng.IntN(2) == 0 {
			op.Kind = kindView
			return db.View(ctx, func(tx *replkv.ReadTx) error {
				op.Revision, op.Read = tx.Revision(), map[string]replkv.Item{}
				for item, err := range tx.Scan(replkv.Prefix("account/")) {
					if err != nil {
						return err
					}
					op.Read[item.Key] = item
				}
				return nil
			})
		}
		op.Revision, err = db.Update(ctx, func(tx *replkv.Tx) error {
			op.Read = map[string]replkv.Item{}
			for i := range accounts {
				item, err := tx.Get(account(i))
				if err != nil {
					return err
				}
				op.Read[item.Key] = item
			}
			return nil
		})
		return err
	})
	if err == nil && sum(op.Read) != money {
		w.r.fail("a teller counted %d, but there are %d: %v", sum(op.Read), money, op)
	}
}
