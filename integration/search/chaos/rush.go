package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// In a rush, transactions begin at the same moment and all need the hottest list. They queue at its grain, and each may
// see what the one before it has not committed yet.
const (
	rushers = 12
	beat    = 300 * time.Millisecond // between two rushes
)

// shape is what a transaction of a rush does to the hottest list.
type shape string

// shapes have a letter for each call: r reads the hottest list and w appends to it, R and W do that to a cold list. After
// the call before ! the transaction fails.
var shapes = []struct {
	name  shape
	calls []string
}{
	{"append to it once", []string{"Ww", "wW", "WwW", "RwW", "w"}},
	{"read it, and append in a second call", []string{"rw", "rWw", "WrRw"}},
	{"append to it in two calls", []string{"ww", "wWw", "wRwr"}},
	{"only read it", []string{"r", "rW", "Rr", "rRr", "WrRr"}},
	{"fail after they have appended to it", []string{"w!", "Ww!", "rwW!", "wWR!"}},
}

// untilBeat is the time until the next rush.
func untilBeat() time.Duration { return time.Until(time.Now().Truncate(beat).Add(beat)) }

// rush takes part in each rush, unless the caller still waits for an earlier one.
func (c *caller) rush() {
	for c.rest(untilBeat()) {
		c.do(c.load.walks.drawRush(c.random))
	}
}

// drawRush makes up a transaction of a rush. Every second one stays within the ledger of the hottest list.
func (w *walks) drawRush(r *rand.Rand) *operation {
	s := shapes[r.IntN(len(shapes))]
	o := &operation{Kind: walk, Own: r.IntN(2) == 0, Shape: s.name}
	hot := w.key(hottest, 0)
	within := r.IntN(2) == 0
	others := coldPlaces(r)
	for _, call := range s.calls[r.IntN(len(s.calls))] {
		step := lists.Step{Key: hot}
		at := hottest
		switch call {
		case '!':
			o.Steps[len(o.Steps)-1].Decline = true
			continue
		case 'R', 'W':
			i := slices.IndexFunc(others, func(at int) bool { return !within || w.ledgerOf(w.key(at, 0)) == w.ledgerOf(hot) })
			at = others[max(i, 0)]
			others = slices.DeleteFunc(others, func(other int) bool { return other == at })
			step.Key = w.key(at, 0)
		}

		if call == 'w' || call == 'W' {
			w.appended[at].Add(1)
			step.Append = 1
		}

		o.Steps = append(o.Steps, step)
	}

	o.Key = string(o.Steps[0].Key)
	return o
}

// coldPlaces are some that follow each other: enough to have lists in most ledgers.
func coldPlaces(r *rand.Rand) []int {
	places := make([]int, 2*walked)
	first := r.IntN(cold)
	for i := range places {
		places[i] = firstCold + (first+i)%cold
	}

	return places
}

// declines reports whether the transaction is told to fail.
func (o *operation) declines() bool {
	return slices.ContainsFunc(o.Steps, func(s lists.Step) bool { return s.Decline })
}

func sumShapes(r *report.Report, o *options, results []*result) {
	for _, s := range shapes {
		requireOfEach(r, "transactions at the hottest list that "+string(s.name), results, o.share(shapesPerMinute),
			func(res *result) int { return res.Shapes[s.name] })
	}
}
