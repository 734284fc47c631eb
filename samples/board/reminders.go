package board

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Notice tells a user that a card is due.
type Notice struct {
	Board, Card, Title string
	Due                int64
}

// Inbox has the notices that each user has not dismissed.
var Inbox = variable.By[string](variable.Set[Notice]("inbox"))

// An offline page cannot call a grain, so triggers set the alarm when its changes arrive. Every variable that affects a notice
// has a trigger, because the changes arrive in any order.
var (
	onDue      = dataflow.TriggerEach("on-due", Due, rearm)
	onAssignee = dataflow.TriggerEach("on-assignee", Assignees, rearm)
	onDone     = dataflow.TriggerEach("on-done", Done, rearm)
	onLayout   = dataflow.TriggerEach("on-layout", Layout, rearm)
	onRole     = dataflow.TriggerEach("on-role", Roles, rearm)
)

func rearm(ctx context.Context, c grains.Caller, id string) error { return GetAlarm(c, id).Rearm(ctx) }

// Alarm watches the due dates of the board that is its key.
type Alarm interface {
	grains.Keyed[string]
	// Rearm sends each notice that is due, once, and sets the reminder for the next due date.
	Rearm(ctx context.Context) error
	//grain:reminder
	//grain:tries 20
	Ring(ctx context.Context, t grains.Tick) error
}

// duty is an assignment with a due date: an open card, the member to whom it is assigned, and when it is due.
type duty struct {
	Card, User string
	Due        int64
}

// alarm records which notices it has already sent, so that it sends each only once.
type alarm struct {
	grains.Implements[Alarm]
	told txn.State[[]duty] // the assignments for which a notice was sent
}

func (a *alarm) Ring(ctx context.Context, _ grains.Tick) error { return a.Rearm(ctx) }

func (a *alarm) Rearm(ctx context.Context) error {
	cards, errCards := readCards(ctx, a, a.Key())
	roles, errRoles := entries(ctx, Roles.At(a, a.Key()))
	if err := errors.Join(errCards, errRoles); err != nil {
		return err
	}

	var overdue []duty
	var upcoming []int64
	for id, card := range cards {
		switch {
		case card.Done || card.Due == 0 || roles[card.Assignee] == "":
		case card.Due > time.Now().Unix():
			upcoming = append(upcoming, card.Due)
		default:
			overdue = append(overdue, duty{id, card.Assignee, card.Due})
		}
	}

	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		if err := a.notify(ctx, overdue, cards); err != nil {
			return err
		}
		if len(upcoming) == 0 {
			return ClearAlarmRing(ctx, a)
		}

		return SetAlarmRing(ctx, a, grains.At(time.Unix(slices.Min(upcoming), 0)))
	})
}

// notify sends the notices that have not been sent yet. It remembers each one until the card is deleted, or gets another assignee
// or due date.
func (a *alarm) notify(ctx context.Context, overdue []duty, cards map[string]Card) error {
	return a.told.Update(ctx, func(notified *[]duty) error {
		*notified = slices.DeleteFunc(*notified, func(d duty) bool { return d != duty{d.Card, cards[d.Card].Assignee, cards[d.Card].Due} })
		known := setOf(slices.Values(*notified))
		for _, d := range overdue {
			if known[d] {
				continue
			}
			if err := Inbox.At(a, d.User).Add(ctx, Notice{a.Key(), d.Card, cards[d.Card].Title, d.Due}); err != nil {
				return err
			}

			*notified = append(*notified, d)
		}

		return nil
	})
}
