package shop

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file has the features of grains outside of transactions: saved states, a journal, providers and observers. Its grains also
// use stateless workers, timers and placement directives.

// Profile keeps a grains.State in the ledger, and a second one that every other round clears.
type Profile interface {
	grains.Keyed[string]
	//grain:idempotent
	Put(ctx context.Context, round int64, padding []byte) error
	// Rounds yields the rounds, and then whether the second state is saved.
	Rounds(ctx context.Context) iter.Seq2[int64, error]
}

//grain:idle 5m
type profile struct {
	grains.Implements[Profile]
	rounds grains.State[[]int64]
	odd    grains.State[bool]
}

func (p *profile) Put(ctx context.Context, round int64, _ []byte) error {
	p.rounds.Value = probe.With(p.rounds.Value, round)
	if err := p.rounds.Save(ctx); err != nil {
		return err
	}

	p.odd.Value = len(p.rounds.Value)%2 == 1
	if p.odd.Value {
		return p.odd.Save(ctx)
	}

	return p.odd.Clear(ctx)
}

func (p *profile) Rounds(context.Context) iter.Seq2[int64, error] {
	return func(yield func(int64, error) bool) {
		saved, _ := probe.Flag(p.odd.IsSaved(), nil)
		for _, n := range slices.Concat(p.rounds.Value, saved) {
			if !yield(n, nil) {
				return
			}
		}
	}
}

// Porter is a stateless worker, which passes calls on.
type Porter interface {
	grains.Keyed[int64]
	Carry(ctx context.Context, to string, round int64) error
}

//grain:worker 4
type porter struct{ grains.Implements[Porter] }

func (p *porter) Carry(ctx context.Context, to string, round int64) error {
	return GetProfile(p, to).Put(ctx, round, nil)
}

// Entry is an event of a journal.
type Entry struct{ Round int64 }

// Tally is what entries come to.
type Tally struct{ Sum, Last int64 }

// Fold adds an entry.
func (t Tally) Fold(e Entry) Tally { return Tally{t.Sum + e.Round, e.Round} }

// entries is how many events a round appends. Two rounds make a snapshot.
const entries = 40

// Volume is a key that is a struct.
type Volume struct {
	Title string
	Year  int64
}

// Diary keeps a journal.
type Diary interface {
	grains.Keyed[Volume]
	Enter(ctx context.Context, round int64) error
	// Rounds returns those of the events, and then the sum in the state.
	Rounds(ctx context.Context) ([]int64, error)
}

type diary struct {
	grains.Implements[Diary]
	journal grains.Journal[Tally, Entry]
}

func (d *diary) Enter(ctx context.Context, round int64) error {
	if d.journal.State().Last == round {
		return nil
	}
	return d.journal.Append(ctx, slices.Repeat([]Entry{{round}}, entries)...)
}

func (d *diary) Rounds(ctx context.Context) (rounds []int64, _ error) {
	for e, err := range d.journal.Events(ctx, 0) {
		if err != nil {
			return nil, err
		}
		rounds = append(rounds, e.Round)
	}

	return append(slices.Compact(rounds), d.journal.State().Sum), nil
}

// The kinds whose states are not always in the ledger.
const (
	// AtProvider is at a provider.
	AtProvider = "shop.Locker"
	// Moved goes from the ledger to that provider with the second build.
	Moved = "shop.Trunk"
)

// Nest is a type that contains itself. The key is a round, and its value has the rounds before.
type Nest map[int64]Nest

func (n Nest) rounds() []int64 {
	for round, before := range n {
		return append(before.rounds(), round)
	}
	return nil
}

// Locker keeps its state at a provider. Its first call chooses its slot.
type Locker interface {
	grains.Keyed[string]
	Put(ctx context.Context, round int64) error
	Rounds(ctx context.Context) ([]int64, error)
}

//grain:place least-loaded
type locker struct {
	grains.Implements[Locker]
	nest grains.State[Nest]
}

func (l *locker) Put(ctx context.Context, round int64) error {
	if _, known := l.nest.Value[round]; !known {
		l.nest.Value = Nest{round: l.nest.Value}
	}
	return l.nest.Save(ctx)
}

func (l *locker) Rounds(context.Context) ([]int64, error) { return l.nest.Value.rounds(), nil }

// Labels are those that each silo requires.
var Labels = map[string]string{"cellar": "dry"}

// Trunk keeps a state that moves to another provider. A timer saves it.
type Trunk interface {
	grains.Keyed[string]
	//grain:reentrant
	Put(ctx context.Context, round int64) error
	Rounds(ctx context.Context) ([]int64, error)
}

//grain:place label=cellar
type trunk struct {
	grains.Implements[Trunk]
	rounds grains.State[[]int64]
}

func (t *trunk) Put(ctx context.Context, round int64) error {
	saved := make(chan error, 1) // the timer runs once
	_, err := grains.After(t, time.Millisecond, func(ctx context.Context) error {
		t.rounds.Value = probe.With(t.rounds.Value, round)
		saved <- t.rounds.Save(ctx)
		return nil
	})
	if err != nil {
		return err
	}
	if err, ok := grains.Receive(ctx, saved); ok {
		return err
	}

	return fmt.Errorf("the timer of %s has not run", t.Key())
}

func (t *trunk) Rounds(context.Context) ([]int64, error) { return t.rounds.Value, nil }

// Listener is an observer.
type Listener interface {
	grains.Observer
	Said(ctx context.Context, round int64)
}

// Room stores an observer.
type Room interface {
	grains.Keyed[string]
	// Take replaces the observer.
	Take(ctx context.Context, l ListenerRef) error
	Size(ctx context.Context) (int, error)
	//grain:oneway
	Say(ctx context.Context, round int64) error
}

type room struct {
	grains.Implements[Room]
	listeners grains.State[grains.Observers[ListenerRef]]
}

func (r *room) Take(ctx context.Context, l ListenerRef) error {
	r.listeners.Value = grains.Observers[ListenerRef]{}
	r.listeners.Value.Add(l, 0)
	return r.listeners.Save(ctx)
}

func (r *room) Size(context.Context) (int, error) { return r.listeners.Value.Len(), nil }

func (r *room) Say(ctx context.Context, round int64) error {
	r.listeners.Value.Notify(func(l ListenerRef) error { return l.Said(ctx, round) })
	return nil
}

// ear is a Listener.
type ear chan int64

func (e ear) Said(_ context.Context, round int64) {
	select {
	case e <- round:
	default:
	}
}

// listen has a new observer hear the round. Calls of observers may be lost, so it does not wait long.
func listen(ctx context.Context, u probe.Use) error {
	heard := make(ear, 1)
	room := GetRoom(u, u.Key)
	ref, stop, err := ObserveListener(u, heard)
	if err != nil {
		return err
	}
	defer stop()

	if err := room.Take(ctx, ref); err != nil {
		return err
	}
	if err := room.Say(ctx, u.Round()); err != nil {
		return err
	}

	select {
	case <-heard:
		return nil
	case <-time.After(3 * time.Second):
		return fmt.Errorf("the observer of %s has heard nothing", u.Key)
	}
}

func states() []probe.Feature {
	volume := func(u probe.Use) Diary { return GetDiary(u, Volume{u.Key, 2020}) }
	return []probe.Feature{{
		Name: "grains.State", Want: probe.Both(probe.Each, probe.Odd),
		Write: func(ctx context.Context, u probe.Use) error { return GetPorter(u, 1).Carry(ctx, u.Key, u.Round()) },
		Read: func(ctx context.Context, u probe.Use) (all []int64, _ error) {
			for n, err := range GetProfile(u, u.Key).Rounds(ctx) {
				if err != nil {
					return nil, err
				}
				all = append(all, n)
			}

			return all, nil
		},
	}, {
		Name: "journal", Want: probe.Both(probe.Each, probe.Times(entries)),
		Write: func(ctx context.Context, u probe.Use) error { return volume(u).Enter(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return volume(u).Rounds(ctx) },
	}, {
		Name: "state at a provider", Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error { return GetLocker(u, u.Key).Put(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return GetLocker(u, u.Key).Rounds(ctx) },
	}, {
		Name: "state that changes its provider", Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error { return GetTrunk(u, u.Key).Put(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return GetTrunk(u, u.Key).Rounds(ctx) },
	}, {
		Name: "observer", Want: probe.Yes, Write: listen,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return probe.One(GetRoom(u, u.Key).Size(ctx)) },
	}}
}
