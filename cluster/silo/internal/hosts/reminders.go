package hosts

import (
	"context"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file starts the service that delivers ticks and durable calls for this silo's slots. Before a slot moves, Seal has
// the settler record which of them were delivered, so that the next holder need not repeat them.

// untrackedCaller makes the calls of background work. They have no id, because nobody asks for their outcome later.
type untrackedCaller struct{ *engine.Engine }

func (r untrackedCaller) Call(ctx context.Context, to wire.ID, c wire.Invocation) error {
	actor.DeepStack() // each try has a new goroutine
	return r.Route(ctx, to, c, wire.BlockID{}, false)
}

// grantOf says whether this silo serves a grain, and since when.
func (s *Hosts) grantOf(id wire.ID) (view.Grant, bool) {
	return s.Membership.Standing().HoldsSlot(id.Kind(), s.Grains.Slot(id))
}

// startReminders begins to deliver ticks and durable calls.
func (s *Hosts) startReminders() {
	s.Reminders = reminder.Start(reminder.Config{
		Ledger: s.Ledgers.Ledger, Blocks: s.Blocks, Views: s.Self.Views, Kinds: s.Kinds, Logger: s.Self.Log, Caller: wire.NewCaller(untrackedCaller{&s.Engine}),
		Holds: s.grantOf, Moving: s.isMoving, Active: s.Grains.IsActive, Applied: s.Ledgers.LedgerLog.WaitApplied, GiveUp: s.Letters.Keep,
		Rewritten: s.Grains.UnloadReminders, LostSilo: s.lostSilo, Pin: func(g view.Grant) func() { return s.pins.add(g, nil, nil) },
		HasLetter: s.Letters.Has, DropLetter: s.Letters.TakeBack, View: func() uint64 { return s.Membership.Standing().Table().Number },
	})

	s.Grains.Work = s.Reminders
}

// stopReminders stops the service, unless Finish has done that.
func (s *Hosts) stopReminders(ctx context.Context) (err error) {
	s.remindersStop.Do(func() { err = s.Reminders.Stop(ctx) })
	return err
}

// pingTime is how long a silo has to show that it still runs.
const pingTime = 2 * time.Second

// lostSilo says whether a grain has no silo, has another than in the membership before, or has one that does not answer.
// The last case covers the seconds until the membership notices a crash. The zero ID stands for any grain. So does an ID
// without a slot, such as that of a variable or a stream.
func (s *Hosts) lostSilo(ctx context.Context, id wire.ID, before *view.Table) bool {
	now := s.Self.Views.Current()
	suspects := before.Living()
	if _, hasSlot := before.Of(id); hasSlot {
		slot := s.Grains.Slot(id)
		was, _ := before.OwnerOfSlot(id.Kind(), slot)
		if is, ok := now.OwnerOfSlot(id.Kind(), slot); !ok || is.Run != was.Run {
			return true
		}

		suspects = []view.Member{was}
	}

	ctx, cancel := context.WithTimeout(ctx, pingTime)
	defer cancel()

	return lifetime.AtOnce(suspects, func(m view.Member) error {
		if is, ok := now.Has(m.Run); !ok || !is.Alive() {
			return wire.ErrNoLease
		}
		if m.ID == s.Self.ID {
			return nil
		}

		_, err := s.Self.Peers.With(link.ServiceControlEcho).Request(ctx, m.ID, nil)
		if err != nil && strings.Contains(err.Error(), actor.Waits) { // the service has no handler, so a refusal is the answer
			return nil
		}

		return err
	}) != nil
}

const (
	// settleBriefly is how long a moving slot waits for the ledger while that probably has no majority.
	settleBriefly = 20 * time.Millisecond
	// settleAfterCutOff is how long it still waits once the silo has to leave the cluster.
	settleAfterCutOff = time.Second
)

// settler records the delivered reminders of rows that are drained, before another silo gets these.
type settler struct {
	reminders *reminder.Service
	finishing context.Context

	// failedAt holds when a wait last timed out, and is a lock too. Simulated time would stand still while somebody waits for a mutex.
	failedAt chan time.Time
}

func newSettler(finishing context.Context, reminders *reminder.Service) *settler {
	s := &settler{reminders: reminders, finishing: finishing, failedAt: make(chan time.Time, 1)}
	s.failedAt <- time.Time{}

	return s
}

func (s *settler) settle(table *view.Table, rows []view.Row) {
	slots := map[string][]int{}
	for _, r := range rows {
		for _, kind := range table.Kinds(r.Pool) {
			slots[kind] = append(slots[kind], r.Slot)
		}
	}

	failedAt := <-s.failedAt
	timeout := reminder.HandoverTimeout
	if time.Since(failedAt) < reminder.HandoverBackoff {
		timeout = settleBriefly
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	stop := context.AfterFunc(s.finishing, func() {
		backoff.Sleep(ctx, settleAfterCutOff)
		cancel()
	})
	defer stop()

	for kind, of := range slots {
		s.reminders.Settle(ctx, kind, of)
	}

	if ctx.Err() != nil && timeout != settleBriefly {
		failedAt = time.Now()
	}
	s.failedAt <- failedAt
}
