package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() { report.Program{command}.Main() }

var command = report.Benchmark{
	Name: "bench/crdt", Results: "crdt.json",
	About: "Measures the add-wins set beside a bare map and a naive join; some minutes, 5 GB.",
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{{Measure: func(ctx context.Context) error { return measure(ctx, r, report.Plan(r, fullPlan, shortPlan)) }}}
	},
}

// plan is how much is measured.
type plan struct {
	sizes  []int // ascending; joins are compared between the first and the last
	bar    int   // the size at which adds are held against their bar
	rounds func(n int) int
	adds   int // of a turn, in as many sets as that takes; one set where it is larger
	joins  int // of a turn
}

var (
	fullPlan = plan{
		sizes: []int{1e3, 1e4, 1e5, 1e6, 1e7},
		bar:   1e6,
		rounds: func(n int) int {
			if n > 1e6 {
				return 3
			}
			return 7
		},
		adds:  1e6,
		joins: 2e4,
	}
	shortPlan = plan{
		sizes:  []int{1e3, 1e4, 1e5},
		bar:    1e5,
		rounds: func(int) int { return 5 },
		adds:   2e5,
		joins:  2e3,
	}
)

// measure measures each kind of elements.
func measure(ctx context.Context, r *report.Run, p plan) error {
	if err := measureKind(ctx, r, p, "uint64", number); err != nil {
		return err
	}
	return measureKind(ctx, r, p, "string", text)
}

func measureKind[K comparable](ctx context.Context, r *report.Run, p plan, kind string, key func(uint64) K) error {
	adds, joins := addSection(kind), joinSection(kind)
	r.Sections = append(r.Sections, adds, joins)
	var memory []float64
	var joined []join
	for _, n := range p.sizes {
		keys := make([]K, n+max(n/10, p.joins*novelty))
		for i := range keys {
			keys[i] = key(uint64(i))
		}

		done := progress(r.Progress, "%s: add %d elements", kind, n)
		a, err := measureAdd(ctx, keys[:n], p.rounds(n), max(1, p.adds/n))
		if err != nil {
			return err
		}

		adds.Rows = append(adds.Rows, a.row(n))
		memory = append(memory, a.more())
		done("%s, %s of a map insert", report.Nanos(a.set.Median(report.Time)), report.Number(a.ratio(report.Time)))

		if n == p.bar {
			r.AtMost(fmt.Sprintf("%s: add and its delta / insert into a bare map, %d elements", kind, n), a.ratio(report.Time), 2.5)
			r.AtMost(fmt.Sprintf("%s: memory beyond map[K]struct{}, bytes an element, %d elements", kind, n), a.more(), 48)
		}

		done = progress(r.Progress, "%s: join ten into %d elements", kind, n)
		j, err := measureJoin(ctx, keys[:n], keys[n:], p.rounds(n), p.joins)
		if err != nil {
			return err
		}

		joins.Rows = append(joins.Rows, j.row(n))
		joined = append(joined, j)
		done("%s, %s of ten map inserts", report.Nanos(j.set.Median(report.Time)), report.Number(j.ratio()))
	}

	least, most := p.sizes[0], p.sizes[len(p.sizes)-1]
	r.AtMost(fmt.Sprintf("%s: memory beyond map[K]struct{}, bytes an element, the most at any size", kind), slices.Max(memory), 48)
	small, large := &joined[0], &joined[len(joined)-1]
	r.Require(fmt.Sprintf("%s: counted work of joining ten, %d elements / %d", kind, most, least), large.steps/small.steps, "= 1", large.steps == small.steps)

	// The bar is that a join costs no more of a larger set, but for the caches, which are the map's as much: the
	// quotient may not grow. That it falls is shown beside it; a join makes a novelty at any size, which weighs
	// less where every insert, the map's too, waits for memory.
	r.AtMost(fmt.Sprintf("%s: time of joining ten / of ten inserts, %d elements / %d", kind, most, least), large.ratio()/small.ratio(), 2)
	r.Figure(fmt.Sprintf("%s: the same, %d elements / %d", kind, least, most), small.ratio()/large.ratio())
	return nil
}

// progress says what begins, and by what it returns what came of it and how long that took.
func progress(w io.Writer, format string, args ...any) (done func(format string, args ...any)) {
	started := time.Now()
	fmt.Fprintf(w, format+" … ", args...)
	return func(format string, args ...any) {
		fmt.Fprintf(w, format+" (%.1f s)\n", append(args, time.Since(started).Seconds())...)
	}
}

// number is the i-th element of the kind uint64; all differ.
func number(i uint64) uint64 { return i * 0x9e3779b97f4a7c15 }

// text is the i-th element of the kind string: 16 bytes.
func text(i uint64) string {
	var b [8]byte
	for at, n := 0, number(i); at < len(b); at, n = at+1, n>>8 {
		b[at] = byte(n)
	}
	return hex.EncodeToString(b[:])
}
