package shop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the runs that loop, have children, or wait for a limit. Each is unfinished between two rounds. As in sagas.go,
// ids and the rounds of the loop count the writes of a key, so a restored cluster uses those again that its backup lacks.

// Renewed carries the number of a round of the application.
var Renewed = txn.Signal[int64]("renewed")

// Renew has one run for each key, which never ends.
var Renew = txn.Saga("renew", txn.Await(Renewed, noteRenewal, nil), txn.Call(invoice, nil).BackTo("renewed", always))

func noteRenewal(ctx context.Context, c grains.Caller, p *Purchase, round int64) error {
	return book(c, "renew", p.Key).Note(ctx, round, "")
}

func invoice(ctx context.Context, c grains.Caller, p *Purchase) error {
	return book(c, "invoice", p.Key).Note(ctx, int64(txn.TryOf(ctx).Round), grains.CallKey(ctx))
}

func always(*Purchase) bool { return true }

func sendRenewal(ctx context.Context, u probe.Use) error {
	run := Renew.At(u, u.Key)
	if err := run.Start(ctx, Purchase{Key: u.Key}); err != nil {
		return err
	}
	return Renewed.InRound(len(u.Rounds)).Send(ctx, run, u.Round())
}

// numbered wants the numbers from 1 to that of the rounds.
func numbered(rounds []int64) (numbers []int64) {
	for i := range rounds {
		numbers = append(numbers, int64(i+1))
	}
	return numbers
}

// Tour is the data of a parent.
type Tour struct {
	Key                           string
	Round                         int64
	Started, Completed, Cancelled int
}

// Visit is the data of a child.
type Visit struct{ Waits bool }

// visits is how many children a parent has. The first completes, and the others wait until they are cancelled.
const visits = 3

// MakeTour is the parent of the runs of MakeVisit.
var (
	MakeTour  = txn.Saga("tour", txn.Step(planTour, reportTour), txn.Children(MakeVisit, visits-1, nextVisit, countVisit))
	MakeVisit = txn.Saga("visit", txn.Await(Approved, enter, nil).If(waits))
)

func planTour(context.Context, grains.Caller, *Tour) error { return nil }

// reportTour notes 0 in place of the round unless each child was counted once.
func reportTour(ctx context.Context, c grains.Caller, t *Tour) error {
	if t.Completed != 1 || t.Cancelled != visits-1 {
		return book(c, "tour", t.Key).Note(ctx, 0, "")
	}
	return book(c, "tour", t.Key).Note(ctx, t.Round, "")
}

func nextVisit(t *Tour, i int) (Visit, bool) {
	if i == visits {
		return Visit{}, false
	}
	t.Started++
	return Visit{Waits: i > 0}, true
}

func countVisit(t *Tour, _ int, _ Visit, err error) {
	if err == nil {
		t.Completed++
	} else if errors.Is(err, txn.ErrCancelled) {
		t.Cancelled++
	}
}

func enter(context.Context, grains.Caller, *Visit, bool) error { return nil }

func waits(v *Visit) bool { return v.Waits }

// tour starts a parent, and cancels that of the round before once it has started all its children.
func tour(ctx context.Context, u probe.Use) error {
	run := func(i int) txn.Run[Tour] { return MakeTour.At(u, fmt.Sprint(u.Key, " ", i)) }
	if i := len(u.Rounds) - 2; i >= 0 {
		before, err := run(i).Data(ctx)
		if err != nil {
			return err
		}
		if before.Started < visits {
			return fmt.Errorf("the parent has started only %d children", before.Started)
		}
		if err := run(i).Cancel(ctx); err != nil {
			return err
		}
	}

	return run(len(u.Rounds)-1).Start(ctx, Tour{Key: u.Key, Round: u.Round()})
}

// Ration lets only the first run of each key pass within a year. If a limiter lost its state, another would.
var Ration = txn.Saga("ration", txn.Call(handOut, nil).RateLimit(1, 365*24*time.Hour).LimitBy(keyOfPurchase))

func handOut(ctx context.Context, c grains.Caller, p *Purchase) error {
	return book(c, "ration", p.Key).Note(ctx, p.Round, grains.CallKey(ctx))
}

func keyOfPurchase(p *Purchase) string { return p.Key }

func ration(ctx context.Context, u probe.Use) error {
	return Ration.At(u, fmt.Sprint(u.Key, " ", len(u.Rounds)-1)).Start(ctx, Purchase{Key: u.Key, Round: u.Round()})
}

// rationed reads the rounds whose runs have passed the limit, and then those whose runs wait for it.
func rationed(ctx context.Context, u probe.Use) ([]int64, error) {
	rounds, err := noted("ration")(ctx, u)
	for i := 1; i < len(u.Rounds) && err == nil; i++ {
		var status txn.Status
		status, err = Ration.At(u, fmt.Sprint(u.Key, " ", i)).Status(ctx)
		if status.Queued {
			rounds = append(rounds, u.Rounds[i])
		}
	}

	return rounds, err
}

func workflows() []probe.Feature {
	const loop = "loop of a saga"
	return []probe.Feature{
		{Name: loop, Write: sendRenewal, Read: noted("renew"), Want: probe.Each, Lags: true},
		{Name: "call in a loop", Of: loop, Read: noted("invoice"), Want: numbered, Lags: true},
		{Name: "children of a run", Write: tour, Read: noted("tour"), Want: probe.Earlier, Lags: true},
		{Name: "queued run", Write: ration, Read: rationed, Want: probe.Each, Lags: true},
	}
}
