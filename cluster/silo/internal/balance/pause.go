package balance

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Before the leader proposes a plan, it pauses the plan's slots: the silos that serve them (their holders) make new calls wait,
// and report which slots still have turns. If any slot is busy, the leader abandons the plan. The request and the answer are each
// a view.Load without calls, which lists the slots to pause and the busy slots respectively. A request without slots ends the
// pause.

// pauseTimeout is how long slots stay paused if their holder receives no further message about the plan.
const pauseTimeout = 2 * time.Second

// pauseSlots pauses the slots of moves at their holders, and returns the slots that are busy. Without moves it ends the pauses. A
// view.Place identifies a slot: it has the slot's number and its pool, the table of slots that the kinds with the same hosting
// silos share.
func (s *Balancer) pauseSlots(ctx context.Context, t *view.Table, moves []view.Move) (busy []view.Place, _ error) {
	var all view.Load
	for _, m := range moves {
		all.Slots = append(all.Slots, view.SlotLoad{Pool: m.Pool, Slot: m.Slot})
	}

	var mu sync.Mutex
	err := lifetime.AtOnce(t.Living(), func(m view.Member) (err error) { // only the holder of a slot has turns in it
		var b []byte
		if m.ID == s.Self.ID {
			b, err = s.servePause(ctx, all.Append(nil))
		} else {
			b, err = s.Self.Peers.With(link.ServiceRest).Request(ctx, m.ID, all.Append(nil))
			if err != nil {
				return fmt.Errorf("asking silo %s whether its slots can move: %w", m.Addr, err)
			}
		}

		answer, _ := view.DecodeLoad(b) // a silo has encoded it, so it is valid
		mu.Lock()
		defer mu.Unlock()

		busy = append(busy, placesOf(answer)...)
		return err
	})

	return busy, err
}

// resumeSlots abandons a plan. If a holder does not receive the request, its pause ends automatically.
func (s *Balancer) resumeSlots(t *view.Table) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), identity.AskTimeout)
	defer cancel()
	_, _ = s.pauseSlots(ctx, t, nil)
}

func placesOf(l view.Load) (all []view.Place) {
	for _, s := range l.Slots {
		all = append(all, view.Place{Pool: s.Pool, Slot: s.Slot})
	}
	return all
}

// servePause is the handler of link.ServiceRest. It replaces any earlier pause, and answers with the slots that are busy. The
// pause lasts until the next view, or for pauseTimeout. If that view has the moves, no new turn begins in the slots.
func (s *Balancer) servePause(ctx context.Context, request []byte) ([]byte, error) {
	slots, err := view.DecodeLoad(request)
	if err != nil {
		return nil, err
	}

	pauseCtx, cancel := context.WithTimeout(s.Life.Context(), pauseTimeout)
	if endPrevious := s.endPause.Swap(&cancel); endPrevious != nil {
		(*endPrevious)()
	}

	var answer view.Load
	if len(slots.Slots) == 0 {
		cancel()
		return answer.Append(nil), nil
	}

	next := s.Self.Views.Current().Number + 1
	busy, end := s.Rest(ctx, placesOf(slots))
	go func() {
		defer end()
		defer cancel()
		s.Self.AwaitView(pauseCtx, next)
	}()

	for _, place := range busy {
		answer.Slots = append(answer.Slots, view.SlotLoad{Pool: place.Pool, Slot: place.Slot})
	}

	return answer.Append(nil), nil
}
