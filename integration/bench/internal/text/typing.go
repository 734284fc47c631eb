package text

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/papers"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the part typing. It checks that a keystroke in a text of a million characters costs at most twice the
// processor time of one in a text of 10,000. It types on an offline device, on an online device, and at a silo.

const (
	// piece is how many characters are inserted at once when a text is made. So a longer text has more runs too.
	piece = 50
	// afterwards is how long a turn waits for the work that its keystrokes have put off.
	afterwards = 300 * time.Millisecond
)

var typedKeys = []string{"small", "large"}

func letters(random *rand.Rand, n int) string {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte('a' + random.IntN(26))
	}
	return string(b)
}

// typeAt types five letters at a random place, deletes five at another, and so on. So the text keeps its length. It calls then,
// if there is one, after each keystroke.
func (q request) typeAt(ctx context.Context, p variable.Place, then func() error) (err error) {
	const word = 5
	text := papers.Texts.At(p, q.Key)
	random := rand.New(rand.NewPCG(q.Seed, 0))
	at := 0
	for i := 0; i < q.Keystrokes && err == nil; i++ {
		if i%word == 0 {
			at = word + random.IntN(q.Length-2*word)
		}

		if i/word%2 == 0 {
			err = text.Splice(ctx, at+i%word, 0, letters(random, 1))
		} else {
			err = text.Splice(ctx, at-i%word, 1, "")
		}

		if err == nil && then != nil {
			err = then()
		}
	}

	return err
}

// typing compares keystrokes in a small and a large text.
func (r *run) typing(ctx context.Context) error {
	s, err := r.startSilos(ctx)
	if err != nil {
		return err
	}
	defer s.end()

	offline, err := r.writeTexts(ctx, s)
	if err != nil {
		return err
	}
	defer offline.Close()

	online, err := s.open(ctx, edge.Config{Dir: filepath.Join(s.Dir, "writer")}, typedKeys...)
	if err != nil {
		return err
	}

	reader, err := s.open(ctx, edge.Config{Dir: filepath.Join(s.Dir, "reader")}, typedKeys...)
	if err != nil {
		return err
	}

	table := r.Section("processor time of a keystroke", report.Row{"", fmt.Sprint(r.small, " characters"), fmt.Sprint(r.large, " characters")})
	for _, w := range []way{
		{"offline", 10, true, false, func(q request) error { return q.typeAt(ctx, offline, nil) }},
		{"online", 1, true, true, func(q request) error {
			return errors.Join(q.typeAt(ctx, online, func() error { return rig.Flush(ctx, online) }), reader.CatchUp(ctx))
		}},
		{"at a silo", 2, false, true, func(q request) error {
			return errors.Join(s.Silos[0].AskJSON(ctx, q, new(string), patience), reader.CatchUp(ctx))
		}},
	} {
		if err := r.typeInTurns(ctx, s, w, table); err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
	}

	waiting := offline.Status().Pending
	err = papers.Texts.At(offline, typedKeys[0]).Splice(ctx, r.small/2, piece, letters(rand.New(rand.NewPCG(1, 0)), 100_000))
	r.Exactly("changes for a paste of 100,000 characters over a selection", offline.Status().Pending-waiting, 1)

	return err
}

// writeTexts makes both texts. It returns a device that holds them in memory, and is offline.
func (r *run) writeTexts(ctx context.Context, s *silos) (*edge.Node, error) {
	r.Say("writing the texts")
	kept := store.NewMemory()
	random := rand.New(rand.NewPCG(1, 1))
	n, err := s.open(ctx, edge.Config{Store: kept}, typedKeys...)
	for i, length := range []int{r.small, r.large} {
		for has := 0; has < length && err == nil; has += piece {
			err = papers.Texts.At(n, typedKeys[i]).Splice(ctx, random.IntN(has+1), 0, letters(random, piece))
		}
	}

	if err == nil {
		err = errors.Join(rig.Flush(ctx, n), n.CatchUp(ctx), n.Close(), kept.Open())
	}

	if err != nil {
		return nil, err
	}

	return edge.Open(ctx, edge.Config{Grains: papers.Shared(), Store: kept})
}

// way is a way to type.
type way struct {
	name           string
	times          int  // the keystrokes of the plan: cheap ones need more for a clear figure
	devices, silos bool // whose time has a bar
	do             func(request) error
}

// typeInTurns adds the times of all turns up, so work that is rare counts too. A first short round is not timed.
func (r *run) typeInTurns(ctx context.Context, s *silos, w way, table *report.Section) (err error) {
	r.Say("typing %s", w.name)
	var devices, servers [2]float64
	for turn := -2; turn < 2*r.rounds && err == nil; turn++ {
		i := (turn + 3) / 2 % 2 // small, large, large, small and so on
		q := request{typedKeys[i], w.times * r.keystrokes, []int{r.small, r.large}[i], uint64(w.times*1000 + turn)}
		if turn < 0 {
			q.Keystrokes = 10
		}

		all := q.Keystrokes * r.rounds
		before, _ := s.CPU() // 0 where the system does not tell
		cost := report.Timed(all, func() {
			err = w.do(q)
			backoff.Sleep(ctx, afterwards)
		})

		if after, _ := s.CPU(); turn >= 0 {
			devices[i] += cost.CPU
			servers[i] += float64(after-before) / float64(all)
		}
	}

	show := func(where string, cost [2]float64) {
		name := "typed " + w.name + ", " + where
		table.Rows = append(table.Rows, report.Row{name, report.Nanos(cost[0]), report.Nanos(cost[1])})
		r.AtMost("keystroke "+name+": large text ÷ small", cost[1]/cost[0], 2)
	}

	if err == nil && w.devices {
		show("on the devices", devices)
	}
	if err == nil && w.silos {
		show("at the silos", servers)
	}

	return err
}
