package theatre

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	payers   = 12     // purses among which all loads pay
	capital  = 10_000 // coins of each
	callers  = 6      // of one load
	answerIn = 20 * time.Second
)

func payer(i int) Guest { return Guest(fmt.Sprint("payer-", i)) }

// Found fills the purses that loads pay from.
func Found(ctx context.Context, p grains.Caller) error {
	for i := range payers {
		if err := GetPurse(p, payer(i)).Fill(ctx, Payment{Coins: capital, For: "a start"}); err != nil {
			return err
		}
	}
	return nil
}

// Load is callers that make calls, blocks and writes of variables until Stop.
type Load struct {
	Calls atomic.Int64

	name   string
	place  grains.Caller
	life   context.Context
	end    context.CancelFunc
	all    sync.WaitGroup
	mu     sync.Mutex
	failed []error
}

// NewLoad starts a load. No other has its name.
func NewLoad(p grains.Caller, name string) *Load {
	l := &Load{name: name, place: p}
	l.life, l.end = context.WithCancel(context.Background())
	for i := range callers {
		l.all.Go(func() { l.call(i) })
	}
	return l
}

// Stop ends the load and returns what failed.
func (l *Load) Stop() []error {
	l.end()
	l.all.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed
}

func (l *Load) call(caller int) {
	own := Guest(fmt.Sprint(l.name, "-", caller))
	for n := 0; l.life.Err() == nil; n++ {
		ctx, cancel := context.WithTimeout(context.Background(), answerIn)
		began := time.Now()
		what, err := l.one(ctx, own, n)
		cancel()
		l.Calls.Add(1)
		if err != nil {
			l.mu.Lock()
			l.failed = append(l.failed, fmt.Errorf("%s, round %d, after %v: %s: %w", own, n, time.Since(began).Round(time.Millisecond), what, err))
			l.mu.Unlock()
			if len(l.failed) > 100 {
				return
			}
		}
	}
}

// one makes the n-th call of a caller.
func (l *Load) one(ctx context.Context, own Guest, n int) (string, error) {
	p := l.place
	switch n % 8 {
	case 0, 3, 6:
		from := rand.IntN(payers)
		err := GetPurse(p, payer(from)).Pay(ctx, payer((from+1+rand.IntN(payers-1))%payers), 1+rand.Int64N(3), fmt.Sprint(own, "/", n))
		if errors.Is(err, ErrPoor) || errors.Is(err, txn.ErrAborted) { // without effect: whoever pays would call again
			err = nil
		}
		return "a payment", err
	case 1:
		got, err := GetDoor(p, int64(n%64)).Greet(ctx, own, int64(n%3))
		if err == nil && got != fmt.Sprintf("welcome at door %d, %s", n%64+n%3, own) {
			err = fmt.Errorf("was told %q", got)
		}
		return "a greeting", err
	case 2:
		if err := GetPurse(p, own).Fill(ctx, Payment{Coins: 1, For: fmt.Sprint(n)}); err != nil {
			return "filling", err
		}
		m, err := GetPurse(p, own).Money(ctx)
		if err == nil && m.Coins != int64(n/8+1) {
			err = fmt.Errorf("%d coins after %d were put in", m.Coins, n/8+1)
		}
		return "a purse", err
	case 4:
		return "a tag", Likes.At(p, own).Add(ctx, Tag(fmt.Sprint("tag-", n%512)), "passing")
	case 5:
		return "a counter", errors.Join(Spent.At(p, own).Add(ctx, 1), Guests.On(p).Add(ctx, own))
	default:
		last := ""
		for line, err := range GetPurse(p, own).Payments(ctx) {
			if errors.Is(err, grains.ErrStreamLost) {
				return "a stream", nil // its grain has moved
			}
			if err != nil {
				return "a stream", err
			}
			last = line.For
		}
		if last != fmt.Sprint(n-5) {
			return "a stream", fmt.Errorf("the newest payment is %q, want %d", last, n-5)
		}
		return "a tag that goes", Likes.At(p, own).Remove(ctx, "passing")
	}
}

// Audit says what is wrong with purses, and with the variables that were changed in the same blocks. Nobody may pay
// meanwhile.
func Audit(ctx context.Context, p grains.Caller) error {
	const within = 20 * time.Second
	look := time.NewTicker(50 * time.Millisecond)
	defer look.Stop()
	for until := time.Now().Add(within); ; {
		err := audit(ctx, p)
		if err == nil || time.Now().After(until) { // what a block has written to variables arrives a little later
			return err
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

func audit(ctx context.Context, p grains.Caller) error {
	r := reader{}
	var coins, paid int64
	for i := range payers {
		g := payer(i)
		m := ask(ctx, &r, "money", GetPurse(p, g).Money)
		coins += m.Coins
		paid += m.Paid
		r.want("receipts of "+string(g), len(elements(ask(ctx, &r, "receipts", Receipts.At(p, g).All))), m.Paid)
	}
	r.want("all coins", coins, payers*capital)
	r.want("payments", ask(ctx, &r, "payments", Payments.On(p).Value), paid)
	return errors.Join(r.wrong...)
}
