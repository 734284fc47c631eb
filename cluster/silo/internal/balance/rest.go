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

// Before the leader proposes a plan, it has the plan's slots rest: their holders let new calls wait, and say which slots
// still have turns. If any is busy, the leader gives the plan up. The request and the answer are each a view.Load without
// calls: the slots that are to rest, and those that are busy. A request without slots ends the rest.

// restLimit is how long slots rest if their holder hears no more of the plan.
const restLimit = 2 * time.Second

// rest has slots rest at their holders, and returns those that are busy. Without moves it ends the rests.
func (s *Balancer) rest(ctx context.Context, t *view.Table, moves []view.Move) (busy []view.Place, _ error) {
	var all view.Load
	for _, m := range moves {
		all.Slots = append(all.Slots, view.SlotLoad{Pool: m.Pool, Slot: m.Slot})
	}

	var mu sync.Mutex
	err := lifetime.AtOnce(t.Living(), func(m view.Member) (err error) { // only the holder of a slot has turns in it
		var b []byte
		if m.ID == s.Self.ID {
			b, err = s.serveRest(ctx, all.Append(nil))
		} else {
			b, err = s.Self.Peers.With(link.ServiceRest).Request(ctx, m.ID, all.Append(nil))
			if err != nil {
				return fmt.Errorf("asking silo %s whether its slots can move: %w", m.Addr, err)
			}
		}

		answer, _ := view.DecodeLoad(b) // a silo has made it
		mu.Lock()
		defer mu.Unlock()

		busy = append(busy, placesOf(answer)...)
		return err
	})

	return busy, err
}

// endRests gives a plan up. A rest whose holder does not hear that ends by itself.
func (s *Balancer) endRests(t *view.Table) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), identity.AskTimeout)
	defer cancel()
	_, _ = s.rest(ctx, t, nil)
}

func placesOf(l view.Load) (all []view.Place) {
	for _, s := range l.Slots {
		all = append(all, view.Place{Pool: s.Pool, Slot: s.Slot})
	}
	return all
}

// serveRest is the handler of link.ServiceRest. It replaces any earlier rest, and answers with the slots that are busy. The
// rest lasts until the next view, or for restLimit. If that view has the moves, it seals the slots: no new turn begins
// there.
func (s *Balancer) serveRest(ctx context.Context, request []byte) ([]byte, error) {
	slots, err := view.DecodeLoad(request)
	if err != nil {
		return nil, err
	}

	lasting, cancel := context.WithTimeout(s.Life.Context(), restLimit)
	if before := s.endRest.Swap(&cancel); before != nil {
		(*before)()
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
		s.Self.AwaitView(lasting, next)
	}()

	for _, at := range busy {
		answer.Slots = append(answer.Slots, view.SlotLoad{Pool: at.Pool, Slot: at.Slot})
	}

	return answer.Append(nil), nil
}
