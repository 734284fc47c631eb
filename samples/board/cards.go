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

// Item is a card, or the end of a column.
type Item struct {
	ID     string
	Column bool
}

// Comment is what somebody has said about a card.
type Comment struct {
	Card, Author, Text string
	Sent               int64 // seconds since 1970, by the author's clock
}

// The key of these variables is the id of a board. Each property of a card has its own, so changes of two properties both stay.
var (
	// Layout has the cards of each column, and then that column. It is one list, so a card that two people move stays one card.
	Layout = variable.By[string](variable.MovableList[Item]("layout"))
	// Columns has the order in which pages show the columns. So a column moves with all its cards, also with one that is added meanwhile.
	Columns = variable.By[string](variable.MovableList[string]("columns"))
	// Titles has the title of each card and column.
	Titles = variable.By[string](variable.Map[string, string]("titles"))
	// Assignees says who works on a card.
	Assignees = variable.By[string](variable.Map[string, string]("assignees"))
	// Due says when a card is due, in seconds since 1970.
	Due = variable.By[string](variable.Map[string, int64]("due"))
	// Done has the cards that are finished.
	Done = variable.By[string](variable.Set[string]("done"))
	// Comments has the comments on all cards of a board.
	Comments = variable.By[string](variable.List[Comment]("comments"))
)

// Descriptions has a text for each card. Its key is "board/card", so a device holds those of a board as one range.
var Descriptions = variable.By[string](variable.Text("descriptions"))

// Visit says which card somebody has open, if any.
type Visit struct{ Card string }

// Caret is a selection in a description.
type Caret struct{ Anchor, Head string }

var (
	// Visits shows who looks at a board.
	Visits = presence.By[string](presence.Of[Visit]("visits"))
	// Carets shows who types where. Its key is that of the description.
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
