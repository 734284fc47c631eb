package board

import "github.com/martinelli-go/martinelli/crdt/flow"

// This file declares the view OpenCards, which the silos keep up to date across all boards. It joins the assignee of each card
// with its title, keeps the cards that are on a board and not done, and drops those whose assignee is not a member.

// Task is an open card of a user.
type Task struct{ User, Board, Card, Title string }

type (
	// ref names a card or a user on a board.
	ref = flow.Entry[string, string]
	// property is an entry of Titles or Assignees, with its board.
	property = flow.Entry[string, flow.Entry[string, string]]
	// seat is a membership: an entry of Roles, with its board.
	seat = flow.Entry[string, flow.Entry[string, Role]]
)

func cardOf(p property) ref { return ref{Key: p.Key, Value: p.Value.Key} }

var (
	placed = flow.Map("placed", flow.Each(Layout), func(e flow.Entry[string, Item]) ref { return ref{Key: e.Key, Value: e.Value.ID} })
	open   = flow.DifferenceNonMonotone("open", placed, flow.Each(Done))

	titled   = flow.Join("titled", flow.Each(Assignees), cardOf, flow.Each(Titles), cardOf)
	assigned = flow.Map("assigned", titled, func(p flow.Pair[property, property]) Task {
		return Task{User: p.A.Value.Value, Board: p.A.Key, Card: p.A.Value.Key, Title: p.B.Value.Value}
	})
	unfinished = flow.Join("unfinished",
		assigned, func(t Task) ref { return ref{Key: t.Board, Value: t.Card} },
		open, func(card ref) ref { return card })

	// A view is not protected by the rules of its sources. This join removes the cards of a member who leaves the board.
	seated = flow.Join("seated",
		unfinished, func(p flow.Pair[Task, ref]) ref { return ref{Key: p.A.Board, Value: p.A.User} },
		flow.Each(Roles), func(s seat) ref { return ref{Key: s.Key, Value: s.Value.Key} })

	// OpenCards has a group for each user: the unfinished cards that are assigned to that user, on all boards.
	OpenCards = flow.Map("open-cards", seated, func(p flow.Pair[flow.Pair[Task, ref], seat]) flow.Entry[string, Task] {
		return flow.Entry[string, Task]{Key: p.A.A.User, Value: p.A.A}
	})
)
