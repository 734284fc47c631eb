package regions

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/bench/internal/regions/tallies"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	roundTrip = 80 * time.Millisecond
	// patience bounds each wait for a region.
	patience = time.Minute

	eu, us, asia = "eu", "us", "asia"
)

// Benchmark is "bench regions".
var Benchmark = report.Benchmark{
	Name: "bench regions", Results: "regions.json", Roles: child.Roles{role: serve},
	About: "Measures global writes in linked regions, and checks a history with faults; three minutes. It requires Linux.",
	Parts: func(r *report.Run) []report.Part {
		b := bench{r}
		return []report.Part{{Name: "blocks", Measure: b.transactions}, {Name: "backlog", Measure: b.backlog}, {Name: "history", Measure: b.history}}
	},
}

type bench struct{ *report.Run }

// await asks until done says so.
func await(ctx context.Context, what string, pause time.Duration, done func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for {
		if ok, err := done(ctx); ok && err == nil {
			return nil
		} else if err != nil || !backoff.Sleep(ctx, pause) {
			return fmt.Errorf("waiting until %s: %w", what, cmp.Or(err, context.Cause(ctx)))
		}
	}
}

// write runs a transaction that changes one set and the counter. The sets stay small.
func (r *region) write(ctx context.Context, global bool, writer, n int) error {
	key := fmt.Sprint(writer)
	return tallies.GetWriter(r.client, key).Write(ctx, global, []string{key}, n%16, 1)
}

// awaitTotal waits until the region shows want global transactions.
func (r *region) awaitTotal(ctx context.Context, want int, pause time.Duration) error {
	return await(ctx, fmt.Sprint("a region shows ", want, " blocks"), pause, func(ctx context.Context) (bool, error) {
		total, err := txn.ReadAtomic(ctx, r.client, tallies.GlobalTotal.On(r.client).Value)
		return total == int64(want), err
	})
}

// transactions measures the transactions of one client in eu.
func (b bench) transactions(ctx context.Context) error {
	w, err := open(ctx, b.Results, eu, us, asia)
	if err != nil {
		return err
	}
	defer w.close()

	var shown []time.Duration
	const warmUp = 3 // the first wait for the links
	for n := range warmUp + report.Plan(b.Run, 100, 15) {
		began := time.Now()
		if err := w.regions[eu].write(ctx, true, 0, n); err != nil {
			return err
		}
		if err := w.regions[us].awaitTotal(ctx, n+1, time.Millisecond); err != nil {
			return err
		}

		shown = append(shown, time.Since(began))
	}

	if err := w.regions[asia].awaitTotal(ctx, len(shown), time.Millisecond); err != nil {
		return err
	}

	lag := stats.Median(shown[warmUp:])
	if lag < roundTrip/2 {
		return fmt.Errorf("a write has shown after %v: the delay has no effect", lag)
	}

	b.AtMost("from the start of a block until another region shows it, p50: ms", lag.Seconds()*1e3, 80)

	section := b.Section("blocks of one client, in a region of three silos", report.Row{"links", "local p50", "global p50", "local p99", "global p99"},
		"A block changes a set and a counter. The two kinds take turns of ten blocks, in random order.")
	if err := b.compare(ctx, w.regions[eu], section, "up"); err != nil {
		return err
	}

	w.cut(eu, us, asia)
	return b.compare(ctx, w.regions[eu], section, "cut")
}

// compare times transactions with global and with local variables, in turns. The other regions apply a turn's writes 40 ms later,
// on the same processors. In a fixed order that work could always meet the same kind, so the order is random.
func (b bench) compare(ctx context.Context, r *region, section *report.Section, links string) error {
	const turn = 10
	took := map[bool][]float64{}
	for _, number := range rand.Perm(report.Plan(b.Run, 600, 150)) {
		global := number%2 == 1
		for n := range turn {
			began := time.Now()
			if err := r.write(ctx, global, 0, n); err != nil {
				return err
			}
			took[global] = append(took[global], float64(time.Since(began)))
		}
	}
	at := func(global bool, share float64) string { return report.Nanos(stats.Quantile(took[global], share)) }
	section.Rows = append(section.Rows, report.Row{links, at(false, 0.5), at(true, 0.5), at(false, 0.99), at(true, 0.99)})

	name := "a global block ÷ a local one, p50, with the links " + links
	ratio := stats.Median(took[true]) / stats.Median(took[false])
	if links == "cut" {
		b.AtMost(name, ratio, 1.2)
	} else {
		b.Figure(name+" (goal: 1.2)", ratio)
	}

	return nil
}

// cost is the cost of a number of transactions in eu.
type cost struct {
	writing      time.Duration
	heap         float64       // of the silos of eu afterwards, in bytes
	catchUp, cpu time.Duration // until us shows the transactions, if it was cut off
}

// backlog gives the same transactions to two pairs of regions, of which one is cut apart meanwhile.
func (b bench) backlog(ctx context.Context) error {
	few := report.Plan(b.Run, 10_000, 500)
	sizes := []int{few, 10 * few}
	section := b.Section("many blocks in a region of three silos", report.Row{"link", "blocks", "blocks/s", "heap, MB", "catching up", "its processor time"},
		"Catching up lasts from the other region's first request until it shows all blocks.")
	costs := map[bool][]cost{}
	for _, cut := range []bool{false, true} {
		link := map[bool]string{false: "up", true: "cut"}[cut]
		b.Say("%d and %d blocks with the link %s", sizes[0], sizes[1], link)
		all, err := b.pileUp(ctx, sizes, cut)
		if err != nil {
			return err
		}

		for i, c := range all {
			row := report.Row{link, sizes[i], report.Number(float64(sizes[i]) / c.writing.Seconds()), report.Number(c.heap / 1e6), report.None, report.None}
			if cut {
				row[4], row[5] = report.Nanos(float64(c.catchUp)), report.Nanos(float64(c.cpu))
			}
			section.Rows = append(section.Rows, row)
		}

		costs[cut] = all
	}

	short, long := costs[true][0], costs[true][1]
	b.AtMost(fmt.Sprintf("heap after %d blocks during a cut ÷ without the cut", sizes[1]), long.heap/costs[false][1].heap, 1.2)
	b.AtMost(fmt.Sprintf("catching up with %d blocks ÷ with %d: time", sizes[1], sizes[0]), float64(long.catchUp)/float64(short.catchUp), 13)
	b.AtMost("the same: processor time of all silos", float64(long.cpu)/float64(short.cpu), 13)

	return nil
}

// pileUp starts two regions, and returns the cost of each number of transactions.
func (b bench) pileUp(ctx context.Context, sizes []int, cut bool) (all []cost, _ error) {
	const writers = 128
	w, err := open(ctx, b.Results, eu, us)
	if err != nil {
		return nil, err
	}
	defer w.close()

	total := 1
	if err := w.regions[eu].write(ctx, true, 0, 0); err != nil {
		return nil, err
	}

	for _, n := range sizes {
		if err := w.regions[us].awaitTotal(ctx, total, 10*time.Millisecond); err != nil {
			return nil, err
		}

		total += n
		if cut {
			w.cut(eu, us)
		}

		began := time.Now()
		if err := rig.Each(ctx, n, writers, func(ctx context.Context, i int) error {
			return w.regions[eu].write(ctx, true, i%writers, i/writers)
		}); err != nil {
			return nil, err
		}

		c := cost{writing: time.Since(began)}
		for _, s := range w.regions[eu].Silos {
			var heap float64
			if err := s.AskJSON(ctx, struct{}{}, &heap, patience); err != nil {
				return nil, err
			}
			c.heap += heap
		}

		if cut {
			c.catchUp, c.cpu, err = w.catchUp(ctx, total)
			if err != nil {
				return nil, err
			}
		}

		all = append(all, c)
	}

	return all, w.regions[us].awaitTotal(ctx, total, 10*time.Millisecond)
}

// catchUp heals the link, and waits until us shows total transactions. The delay before the link's next attempt does not count.
func (w *world) catchUp(ctx context.Context, total int) (took, cpu time.Duration, err error) {
	used := func() time.Duration {
		sender, _ := w.regions[eu].CPU() // Linux tells
		receiver, _ := w.regions[us].CPU()
		return sender + receiver
	}

	w.heal()
	if err := await(ctx, "us asks eu", time.Millisecond, func(context.Context) (bool, error) { return !w.asked(us, eu).IsZero(), nil }); err != nil {
		return 0, 0, err
	}

	before := used()
	err = w.regions[us].awaitTotal(ctx, total, 10*time.Millisecond)
	return time.Since(w.asked(us, eu)), used() - before, err
}
