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

// A page that is offline calls no grain. So triggers set the alarm when its changes arrive.
// Each variable that decides about a notice has one, because they arrive in any order.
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
	// Rearm sends the notices that are due, each once, and sets the reminder for the next.
	Rearm(ctx context.Context) error
	//grain:reminder
	//grain:tries 20
	Ring(ctx context.Context, t grains.Tick) error
}

// duty is an open card with a due date, which a member works on.
type duty struct {
	Card, User string
	Due        int64
}

type alarm struct {
	grains.Implements[Alarm]
	told txn.State[[]duty]
}

func (a *alarm) Ring(ctx context.Context, _ grains.Tick) error { return a.Rearm(ctx) }

func (a *alarm) Rearm(ctx context.Context) error {
	cards, errCards := readCards(ctx, a, a.Key())
	roles, errRoles := entries(ctx, Roles.At(a, a.Key()))
	if err := errors.Join(errCards, errRoles); err != nil {
		return err
	}

	var overdue []duty
	var coming []int64
	for id, card := range cards {
		switch {
		case card.Done || card.Due == 0 || roles[card.Assignee] == "":
		case card.Due > time.Now().Unix():
			coming = append(coming, card.Due)
		default:
			overdue = append(overdue, duty{id, card.Assignee, card.Due})
		}
	}

	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		if err := a.tell(ctx, overdue, cards); err != nil {
			return err
		}
		if len(coming) == 0 {
			return ClearAlarmRing(ctx, a)
		}

		return SetAlarmRing(ctx, a, grains.At(time.Unix(slices.Min(coming), 0)))
	})
}

// tell remembers a notice until its card is deleted, or gets another assignee or date.
func (a *alarm) tell(ctx context.Context, overdue []duty, cards map[string]Card) error {
	return a.told.Update(ctx, func(told *[]duty) error {
		*told = slices.DeleteFunc(*told, func(d duty) bool { return d != duty{d.Card, cards[d.Card].Assignee, cards[d.Card].Due} })
		known := setOf(slices.Values(*told))
		for _, d := range overdue {
			if known[d] {
				continue
			}
			if err := Inbox.At(a, d.User).Add(ctx, Notice{a.Key(), d.Card, cards[d.Card].Title, d.Due}); err != nil {
				return err
			}

			*told = append(*told, d)
		}

		return nil
	})
}
