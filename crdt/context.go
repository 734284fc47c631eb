package crdt

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// Run is a range of consecutive dots of one replica: those with the counters From to To, including both ends.
type Run struct {
	Actor    Actor
	From, To uint64
}

// Context is a causal context: the set of dots that a state has seen. It stores them as maximal runs. For each replica, the run
// that begins at 1 is the entry of the version vector. The other runs form the dot cloud: dots that arrived ahead of a gap. Gaps
// are preserved: the context contains no dot that was not added.
//
// The zero Context is empty and ready for use. It is not safe for concurrent use while it is being changed. Memory is 24 bytes
// for each run. A look-up costs O(log runs), and so does adding dots in order. Adding a dot ahead of a gap also shifts the runs
// after it.
type Context struct {
	runs []Run // sorted by (Actor, From); runs of one actor neither overlap nor touch
}

// seek returns the index of the first run that ends at or after d.
func (c *Context) seek(d Dot) int {
	low, high := 0, len(c.runs)
	for low < high {
		mid := int(uint(low+high) >> 1)
		if r := &c.runs[mid]; r.Actor > d.Actor || r.Actor == d.Actor && r.To >= d.Counter {
			high = mid
		} else {
			low = mid + 1
		}
	}

	return low
}

// Contains reports whether d has been seen.
func (c *Context) Contains(d Dot) bool {
	if c == nil {
		return false
	}
	i := c.seek(d)
	return i < len(c.runs) && c.runs[i].Actor == d.Actor && c.runs[i].From <= d.Counter
}

// Add adds d and reports whether it was new. It ignores the zero Dot.
func (c *Context) Add(d Dot) bool {
	if d.IsZero() {
		return false
	}

	// Most dots directly follow the last dot of their actor. In that case, the run that ends just before d is simply extended.
	i := c.seek(Dot{Actor: d.Actor, Counter: d.Counter - 1})
	if i < len(c.runs) && c.runs[i].Actor == d.Actor && c.runs[i].To == d.Counter-1 {
		if next := i + 1; next == len(c.runs) || c.runs[next].Actor != d.Actor || c.runs[next].From > d.Counter+1 {
			c.runs[i].To = d.Counter
			return true
		}
	}

	if c.Contains(d) {
		return false
	}

	c.AddRun(Run{Actor: d.Actor, From: d.Counter, To: d.Counter})
	return true
}

// AddRun adds every dot of r. It ignores a run that has no replica, begins at 0, or ends before it begins.
func (c *Context) AddRun(r Run) {
	if r.Actor == 0 || r.From == 0 || r.To < r.From {
		return
	}

	i := c.seek(Dot{Actor: r.Actor, Counter: r.From - 1}) // also finds a run that ends just before r
	j := i
	for ; j < len(c.runs) && c.runs[j].Actor == r.Actor && c.runs[j].From-1 <= r.To; j++ {
		r.From = min(r.From, c.runs[j].From)
		r.To = max(r.To, c.runs[j].To)
	}

	if i == j {
		c.runs = slices.Insert(c.runs, i, r)
		return
	}

	c.runs[i] = r
	if j > i+1 {
		c.runs = slices.Delete(c.runs, i+1, j)
	}
}

// push adds r, which must not begin before the last run does: O(1).
func (c *Context) push(r Run) {
	if n := len(c.runs); n > 0 {
		last := &c.runs[n-1]
		if last.Actor == r.Actor && r.From-1 <= last.To {
			last.To = max(last.To, r.To)
			return
		}
	}

	c.runs = append(c.runs, r)
}

// Join adds every dot of o. It costs O(runs of o · log runs) if o is small, and otherwise O(runs of both).
func (c *Context) Join(o *Context) {
	if o == nil || len(o.runs) == 0 || c == o {
		return
	}

	// A small o is added in place, run by run. Each insertion or removal of a run shifts the runs after it. If that uses up the
	// budget, the merge below is cheaper.
	if len(o.runs) <= 8+len(c.runs)/16 {
		rest := o.runs
		for budget := 32 * len(c.runs); len(rest) > 0 && budget >= 0; rest = rest[1:] {
			n := len(c.runs)
			c.AddRun(rest[0])
			if len(c.runs) != n && len(o.runs) > 32 {
				budget -= len(c.runs) - c.seek(rest[0].head())
			}
		}

		if len(rest) == 0 {
			return
		}
	}

	merged := Context{runs: make([]Run, 0, len(c.runs)+len(o.runs))}
	a, b := c.runs, o.runs
	for len(a) > 0 || len(b) > 0 {
		if len(b) == 0 || len(a) > 0 && compareRuns(a[0], b[0]) <= 0 {
			merged.push(a[0])
			a = a[1:]
		} else {
			merged.push(b[0])
			b = b[1:]
		}
	}

	c.runs = merged.runs
}

func compareRuns(a, b Run) int {
	return Dot{a.Actor, a.From}.Compare(Dot{b.Actor, b.From})
}

// precedes reports whether all dots of c come before all dots of o.
func (c *Context) precedes(o *Context) bool {
	if len(c.runs) == 0 || len(o.runs) == 0 {
		return true
	}
	last, first := c.runs[len(c.runs)-1], o.runs[0]
	return Dot{last.Actor, last.To}.Compare(Dot{first.Actor, first.From}) < 0
}

// overlaps reports whether c and o have a dot in common.
func (c *Context) overlaps(o *Context) bool {
	for _, r := range o.runs {
		if i := c.seek(Dot{r.Actor, r.From}); i < len(c.runs) && c.runs[i].Actor == r.Actor && c.runs[i].From <= r.To {
			return true
		}
	}

	return false
}

// minus returns the dots of c that o lacks.
func (c *Context) minus(o *Context) Context {
	var out Context
	for _, r := range c.runs {
		for i := o.seek(Dot{r.Actor, r.From}); i < len(o.runs); i++ {
			seen := o.runs[i]
			if seen.Actor != r.Actor || seen.From > r.To {
				break
			}

			if seen.From > r.From {
				out.push(Run{r.Actor, r.From, seen.From - 1})
			}

			if seen.To >= r.To {
				r.From, r.To = 1, 0 // nothing is left
				break
			}

			r.From = seen.To + 1
		}

		if r.From <= r.To {
			out.push(r)
		}
	}

	return out
}

// count returns the number of dots, saturating at the largest uint64.
func (c *Context) count() (n uint64) {
	for _, r := range c.runs {
		dots := r.To - r.From + 1
		n += dots
		if n < dots {
			return math.MaxUint64
		}
	}

	return n
}

// within calls f with the parts of c's runs that lie inside r, ascending.
func (c *Context) within(r Run, f func(Run)) {
	for i := c.seek(Dot{r.Actor, r.From}); i < len(c.runs); i++ {
		run := c.runs[i]
		if run.Actor != r.Actor || run.From > r.To {
			return
		}
		f(Run{r.Actor, max(run.From, r.From), min(run.To, r.To)})
	}
}

// contextOf returns the context that holds just the given dots, which it sorts in place.
func contextOf(dots []Dot) Context {
	order.By(dots, Dot.Compare)
	var c Context
	for _, d := range dots {
		if !d.IsZero() {
			c.push(Run{d.Actor, d.Counter, d.Counter})
		}
	}

	return c
}

// Clone returns a copy that shares nothing with c.
func (c *Context) Clone() *Context {
	if c == nil {
		return &Context{}
	}
	return &Context{runs: slices.Clone(c.runs)}
}

// Equal reports whether both contain the same dots.
func (c *Context) Equal(o *Context) bool {
	return slices.Equal(c.runList(), o.runList())
}

// LessOrEqual reports whether o contains every dot of c.
func (c *Context) LessOrEqual(o *Context) bool {
	otherRuns := o.runList()
	for _, r := range c.runList() {
		i := o.seekIn(otherRuns, r)
		if i == len(otherRuns) || otherRuns[i].Actor != r.Actor || otherRuns[i].From > r.From || otherRuns[i].To < r.To {
			return false
		}
	}

	return true
}

// seekIn is like seek, but searches runs for the start of r. It ignores its receiver, which may be nil.
func (c *Context) seekIn(runs []Run, r Run) int {
	return (&Context{runs: runs}).seek(Dot{r.Actor, r.From})
}

func (c *Context) runList() []Run {
	if c == nil {
		return nil
	}
	return c.runs
}

// Max returns the highest counter of replica a, in the version vector or the dot cloud, or 0 if there is none. Never set a
// Minter's counter from the result: it shows which dots were seen, not which were minted.
func (c *Context) Max(a Actor) uint64 {
	runs := c.runList()
	i := sort.Search(len(runs), func(i int) bool { return runs[i].Actor > a })
	if i == 0 || runs[i-1].Actor != a {
		return 0
	}

	return runs[i-1].To
}

// IsEmpty reports whether the context contains no dot.
func (c *Context) IsEmpty() bool { return c == nil || len(c.runs) == 0 }

// Runs yields the maximal runs, sorted by replica id and then by counter. Do not change the context during the iteration.
func (c *Context) Runs() iter.Seq[Run] {
	return func(yield func(Run) bool) {
		for _, r := range c.runList() {
			if !yield(r) {
				return
			}
		}
	}
}

// NumRuns returns the number of maximal runs. Memory and the encoding grow with it.
func (c *Context) NumRuns() int { return len(c.runList()) }

// String prints the runs, as in {1:1-7,9 4:1-2}.
func (c *Context) String() string {
	var b strings.Builder
	b.WriteByte('{')
	var last Actor
	for i, r := range c.runList() {
		switch {
		case i == 0:
			fmt.Fprintf(&b, "%d:", r.Actor)
		case r.Actor != last:
			fmt.Fprintf(&b, " %d:", r.Actor)
		default:
			b.WriteByte(',')
		}

		last = r.Actor
		if r.From == r.To {
			fmt.Fprintf(&b, "%d", r.From)
		} else {
			fmt.Fprintf(&b, "%d-%d", r.From, r.To)
		}
	}

	b.WriteByte('}')
	return b.String()
}

// hash returns a hash that is equal for equal contexts.
func (c *Context) hash() uint64 {
	var h uint64
	for _, r := range c.runList() {
		h = h*0x9e3779b97f4a7c15 + Dot{r.Actor, r.From}.hash() ^ Dot{r.Actor, r.To}.hash()>>1
	}
	return h
}
