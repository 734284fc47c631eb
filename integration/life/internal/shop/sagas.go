package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// Purchase is the data of a run.
type Purchase struct {
	Key     string
	Round   int64
	Padding []byte
}

// Approved reports whether a run goes on.
var Approved = txn.Signal[bool]("approved")

// Buy has a step of each kind.
var Buy = txn.Saga("buy",
	txn.Step(reserve, release),
	txn.Call(pay, nil).Retry(0, 100*time.Millisecond),
	txn.Await(Approved, approve, nil),
	txn.Step(ship, nil).After(10*time.Millisecond).Pivot())

func reserve(ctx context.Context, c grains.Caller, p *Purchase) error {
	return book(c, "reserve", p.Key).Note(ctx, ofTenant(ctx, p.Round), "")
}

func release(ctx context.Context, c grains.Caller, p *Purchase) error {
	return book(c, "end", p.Key).Note(ctx, ofClient(ctx, -p.Round), "")
}

func pay(ctx context.Context, c grains.Caller, p *Purchase) error {
	if err := spoiled(ctx, c, p.Key); err != nil {
		return err
	}
	return book(c, "pay", p.Key).Note(ctx, p.Round, grains.CallKey(ctx))
}

func approve(_ context.Context, _ grains.Caller, _ *Purchase, yes bool) error {
	if !yes {
		return ErrShut
	}
	return nil
}

func ship(ctx context.Context, c grains.Caller, p *Purchase) error {
	return book(c, "end", p.Key).Note(ctx, ofClient(ctx, p.Round), "")
}

// buy starts a run, which then waits, and lets that of the round before end. Every other run is compensated.
//
// The ids count the runs of a key, so a restored cluster uses those again that its backup lacks.
func buy(ctx context.Context, u probe.Use) error {
	ctx = Tenant.With(ctx, tenant)
	run := func(i int) txn.Run[Purchase] { return Buy.At(u, fmt.Sprint(u.Key, " ", i)) }
	if i := len(u.Rounds) - 2; i >= 0 {
		if err := Approved.Send(ctx, run(i), i%2 == 0); err != nil && !errors.Is(err, txn.ErrTooLate) { // an earlier try has sent it
			return err
		}
	}

	return run(len(u.Rounds)-1).Start(ctx, Purchase{Key: u.Key, Round: u.Round()})
}

func ended(rounds []int64) []int64 {
	ends := slices.Clone(probe.Earlier(rounds))
	for i := 1; i < len(ends); i += 2 {
		ends[i] = -ends[i]
	}

	slices.Sort(ends)
	return ends
}

func sagas() []probe.Feature {
	const saga = "step of a saga"
	return []probe.Feature{
		{Name: saga, Write: buy, Read: noted("reserve"), Want: probe.Each, Lags: true},
		{Name: "call of a saga", Of: saga, Read: noted("pay"), Want: probe.Each, Lags: true},
		{Name: "signal and compensation", Of: saga, Read: noted("end"), Want: ended, Lags: true},
		{Name: "list of runs", Of: saga, Want: probe.Yes, Lags: true, Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			page, err := Buy.List(ctx, u, txn.Unfinished, "", 1000)
			last := fmt.Sprint(u.Key, " ", len(u.Rounds)-1)
			return probe.Flag(slices.ContainsFunc(page.Runs, func(s txn.Status) bool { return s.ID == last }), err)
		}},
	}
}
