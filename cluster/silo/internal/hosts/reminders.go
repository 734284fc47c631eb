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

// This file starts the service that delivers ticks and durable calls for this silo's slots. Before a slot moves, Seal uses the
// checkpointer to record which of them were delivered, so that the next holder need not repeat them.

// untrackedCaller makes the calls of background work. They have no id, because nobody asks for their outcome later.
type untrackedCaller struct{ *engine.Engine }

func (r untrackedCaller) Call(ctx context.Context, target wire.ID, c wire.Invocation) error {
	actor.DeepStack() // grows the stack in advance, because each attempt runs on a new goroutine
	return r.Route(ctx, target, c, wire.BlockID{}, false)
}

// grantOf returns this silo's ownership of a grain's slot, with the fencing token, and reports whether the silo serves that slot.
func (s *Hosts) grantOf(id wire.ID) (view.Grant, bool) {
	return s.Membership.Standing().HoldsSlot(id.Kind(), s.Grains.Slot(id))
}

// startReminders begins to deliver ticks and durable calls.
func (s *Hosts) startReminders() {
	// Letters is the store of dead letters: Keep adds one, and TakeBack removes it.
	s.Reminders = reminder.Start(reminder.Config{
		Ledger: s.Ledgers.Ledger, Blocks: s.Blocks, Views: s.Self.Views, Kinds: s.Kinds, Logger: s.Self.Log, Caller: wire.NewCaller(untrackedCaller{&s.Engine}),
		Holds: s.grantOf, Moving: s.isMoving, Active: s.Grains.IsActive, Applied: s.Ledgers.LedgerLog.WaitApplied, GiveUp: s.Letters.Keep,
		Rewritten: s.Grains.UnloadReminders, LostSilo: s.lostSilo, Pin: func(g view.Grant) func() { return s.pins.add(g, nil, nil) },
		HasLetter: s.Letters.Has, DropLetter: s.Letters.TakeBack, View: func() uint64 { return s.Membership.Standing().Table().Number },
	})

	s.Grains.Work = s.Reminders
}

// stopReminders stops the service, unless Finish has already stopped it.
func (s *Hosts) stopReminders(ctx context.Context) (err error) {
	s.stopRemindersOnce.Do(func() { err = s.Reminders.Stop(ctx) })
	return err
}

// pingTimeout is how long a silo has to show that it is still running.
const pingTimeout = 2 * time.Second

// lostSilo reports whether a grain has no silo, has a different silo than in the earlier membership table (before), or has a silo
// that does not answer. The last case covers the seconds until the membership notices a crash. The zero ID means any grain, and
// so does an ID without a slot, such as the ID of a variable or a stream.
func (s *Hosts) lostSilo(ctx context.Context, id wire.ID, before *view.Table) bool {
	current := s.Self.Views.Current()
	suspects := before.Living()
	if _, hasSlot := before.Of(id); hasSlot {
		slot := s.Grains.Slot(id)
		oldOwner, _ := before.OwnerOfSlot(id.Kind(), slot)
		if member, ok := current.OwnerOfSlot(id.Kind(), slot); !ok || member.Run != oldOwner.Run {
			return true
		}

		suspects = []view.Member{oldOwner}
	}

	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	return lifetime.AtOnce(suspects, func(m view.Member) error {
		if member, ok := current.Has(m.Run); !ok || !member.Alive() {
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
	// shortCheckpointTimeout is how long a moving slot waits for a ledger that probably has no majority.
	shortCheckpointTimeout = 20 * time.Millisecond
	// checkpointTimeoutAfterGrace is how much longer a moving slot waits for the ledger once the silo has to leave the cluster.
	checkpointTimeoutAfterGrace = time.Second
)

// checkpointer records which reminders of drained slots (moving slots whose work has ended) were delivered, before another silo
// takes over the slots.
type checkpointer struct {
	reminders *reminder.Service
	graceCtx  context.Context

	// failedAt holds the time at which a wait last timed out. The channel also serves as a lock, because the simulated time of
	// tests would stand still while a goroutine waits for a mutex.
	failedAt chan time.Time
}

func newCheckpointer(graceCtx context.Context, reminders *reminder.Service) *checkpointer {
	s := &checkpointer{reminders: reminders, graceCtx: graceCtx, failedAt: make(chan time.Time, 1)}
	s.failedAt <- time.Time{}

	return s
}

func (s *checkpointer) checkpoint(table *view.Table, rows []view.Row) {
	slots := map[string][]int{}
	for _, r := range rows {
		// A pool is the table of slots that the kinds with the same hosting silos share.
		for _, kind := range table.Kinds(r.Pool) {
			slots[kind] = append(slots[kind], r.Slot)
		}
	}

	failedAt := <-s.failedAt
	timeout := reminder.HandoverTimeout
	if time.Since(failedAt) < reminder.HandoverBackoff {
		timeout = shortCheckpointTimeout
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	stop := context.AfterFunc(s.graceCtx, func() {
		backoff.Sleep(ctx, checkpointTimeoutAfterGrace)
		cancel()
	})
	defer stop()

	for kind, kindSlots := range slots {
		// Settle writes the progress of the slots, and removes the finished work of their grains.
		s.reminders.Settle(ctx, kind, kindSlots)
	}

	if ctx.Err() != nil && timeout != shortCheckpointTimeout {
		failedAt = time.Now()
	}
	s.failedAt <- failedAt
}
