package hosts

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// reminding makes calls that nobody asks about later.
type reminding struct{ *engine.Engine }

func (r reminding) Call(ctx context.Context, to wire.ID, c wire.Invocation) error {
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
		Ledger: s.Shelf.Ledger, Blocks: s.Blocks, Views: s.Self.Views, Kinds: s.Kinds, Logger: s.Self.Log, Caller: wire.NewCaller(reminding{&s.Engine}),
		Holds: s.grantOf, Active: s.Grains.IsActive, Applied: s.Shelf.Group.WaitApplied, GiveUp: s.Letters.Keep,
		Rewritten: s.Grains.UnloadReminders,
		HasLetter: s.Letters.Has, DropLetter: s.Letters.TakeBack, View: func() uint64 { return s.Membership.Standing().Table().Number },
	})
	s.Grains.Work = s.Reminders
}

// settleWithin bounds how long slots wait until the ledger knows which reminders of them were delivered. Where that did not
// work a moment ago, there is no majority, and they hardly wait.
const settleWithin, settleAgain = time.Second, 20 * time.Millisecond

// settler settles reminders when no turn runs any more in rows, and before another silo gets them.
type settler struct {
	reminders *reminder.Service

	// within has one value, and is a lock too. Simulated time would stand still while somebody waits for a mutex.
	within chan time.Duration
}

func newSettler(reminders *reminder.Service) *settler {
	s := &settler{reminders: reminders, within: make(chan time.Duration, 1)}
	s.within <- settleWithin
	return s
}

func (s *settler) settle(table *view.Table, rows []view.Row) {
	slots := map[string][]int{}
	for _, r := range rows {
		for _, kind := range table.Kinds(r.Pool) {
			slots[kind] = append(slots[kind], r.Slot)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), <-s.within)
	defer cancel()
	for kind, of := range slots {
		s.reminders.Settle(ctx, kind, of)
	}
	next := settleWithin
	if ctx.Err() != nil {
		next = settleAgain
	}
	s.within <- next
}
