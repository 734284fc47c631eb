package board

import (
	"context"
	"errors"
	"iter"
	"maps"
	"strings"

	"github.com/martinelli-go/martinelli/grains/presence"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc -ts grain_gen.ts .

// Item is an element of Layout: a card, or the marker that ends a column.
type Item struct {
	ID     string
	Column bool
}

// Comment is a user's comment on a card.
type Comment struct {
	Card, Author, Text string
	Sent               int64 // seconds since 1970, by the author's clock
}

// The key of these variables is the id of a board. Each property of a card has its own variable, so concurrent changes to
// different properties are both kept.
var (
	// Layout lists the cards of each column, followed by the column's marker. It is a single list, so a card that two people move
	// concurrently is not duplicated.
	Layout = variable.By[string](variable.MovableList[Item]("layout"))
	// Columns holds the display order of the columns. This lets a column move with all its cards, including any that are added
	// concurrently.
	Columns = variable.By[string](variable.MovableList[string]("columns"))
	// Titles has the title of each card and column.
	Titles = variable.By[string](variable.Map[string, string]("titles"))
	// Assignees holds the user who works on each card.
	Assignees = variable.By[string](variable.Map[string, string]("assignees"))
	// Due holds the due date of each card, in seconds since 1970.
	Due = variable.By[string](variable.Map[string, int64]("due"))
	// Done has the cards that are finished.
	Done = variable.By[string](variable.Set[string]("done"))
	// Comments has the comments on all cards of a board.
	Comments = variable.By[string](variable.List[Comment]("comments"))
)

// Descriptions holds a text for each card. Its key is "board/card", so a device can hold all descriptions of a board as one key
// range.
var Descriptions = variable.By[string](variable.Text("descriptions"))

// Visit says which card somebody has open, if any.
type Visit struct{ Card string }

// Caret is a selection in a description.
type Caret struct{ Anchor, Head string }

var (
	// Visits shows who is viewing a board.
	Visits = presence.By[string](presence.Of[Visit]("visits"))
	// Carets shows who is typing where. Its key is the key of the description.
	Carets = presence.By[string](presence.Of[Caret]("carets"))
)

// boardOf returns the board of a key, which is "board" or "board/…".
func boardOf(key string) string {
	id, _, _ := strings.Cut(key, "/")
	return id
}

// Card has the properties of a card.
type Card struct {
	Title, Assignee string
	Due             int64
	Done            bool
}

// readCards returns the cards of a board by their ids. An assignee may have left the board.
func readCards(ctx context.Context, p variable.Place, id string) (map[string]Card, error) {
	items, errItems := Layout.At(p, id).All(ctx)
	done, errDone := Done.At(p, id).All(ctx)
	titles, errTitles := entries(ctx, Titles.At(p, id))
	assignees, errAssignees := entries(ctx, Assignees.At(p, id))
	due, errDue := entries(ctx, Due.At(p, id))
	if err := errors.Join(errItems, errDone, errTitles, errAssignees, errDue); err != nil {
		return nil, err
	}

	cards := map[string]Card{}
	finished := setOf(done)
	for item := range items {
		if !item.Column {
			cards[item.ID] = Card{titles[item.ID], assignees[item.ID], due[item.ID], finished[item.ID]}
		}
	}

	return cards, nil
}

func entries[V comparable](ctx context.Context, m *variable.MapHandle[string, V]) (map[string]V, error) {
	all, err := m.All(ctx)
	if err != nil {
		return nil, err
	}
	return maps.Collect(all), nil
}

func setOf[E comparable](all iter.Seq[E]) map[E]bool {
	set := map[E]bool{}
	for e := range all {
		set[e] = true
	}
	return set
}
