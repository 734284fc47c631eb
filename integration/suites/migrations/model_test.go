package migrations

import (
	"cmp"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/integration/internal/board"
)

// model is what was written to one board, with the fields of all versions.
type model struct {
	board.Board
	tasks map[string]task
}

type task struct {
	rank     int64
	assignee string
	work     []int64
}

// cardOf is a card as a version has it.
func cardOf(version int, c board.Card) board.Card {
	if version < 3 {
		c.Due = 0
	}
	if version < 2 {
		c.Points = 0
	}

	return c
}

// shownBy is what a version must show of the variables.
func (m *model) shownBy(version int) board.Board {
	b := board.Board{Cards: map[string]board.Card{}, Done: maps.Clone(m.Done), Notes: maps.Clone(m.Notes), Labels: m.Labels}
	for title, c := range m.Cards {
		b.Cards[title] = cardOf(version, c)
	}

	if version < 2 {
		for title := range b.Done {
			b.Done[title] = 0
		}

		for name, n := range b.Notes {
			b.Notes[name] = board.Note{Text: n.Text}
		}
	}

	return b
}

// load is what the view of a version must show.
func (m *model) load(version int) map[string]int64 {
	load := map[string]int64{}
	for _, c := range m.Cards {
		c = cardOf(version, c)
		load[c.Owner] += 1 + c.Points + c.Due
	}

	return load
}

// queue is what the query of a version must show.
func (m *model) queue(version int) (keys []string) {
	above, order := int64(0), int64(1)
	if version >= 2 {
		above = 2
		order = -1
	}

	for key, t := range m.tasks {
		if t.rank > above {
			keys = append(keys, key)
		}
	}

	slices.SortFunc(keys, func(a, b string) int {
		return cmp.Or(cmp.Compare(order*m.tasks[a].rank, order*m.tasks[b].rank), cmp.Compare(a, b))
	})

	return keys
}

// answer is what the task's grain must say, by the Fold of the silo that has it.
func (t task) answer(rounded bool) board.Task {
	a := board.Task{Assignee: t.assignee, Rounded: rounded}
	for _, minutes := range t.work {
		if rounded {
			minutes = (minutes + 14) / 15 * 15
		}
		a.Minutes += minutes
	}

	return a
}
