package omit

import (
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// Scenario is a simulation with an assertion.
type Scenario[M any] struct {
	// Config configures the simulator. Its Type function provides the types in the names of messages.
	Config sim.Config[M]
	// Play adds the nodes, runs them, and returns an error if an assertion does not hold. A panic counts as an error. Play is
	// called once per run, and must keep no state between runs.
	Play func(r *Run[M]) error
}

// Run is one run of a scenario.
type Run[M any] struct {
	*sim.Sim[M]
	history   *sim.History[M]
	set       Set
	lossless  bool   // messages that are sent now are never omitted
	omittable []bool // for each message in the history, whether it could have been omitted
	omitted   []int  // the history indexes of the omitted messages
	reached   map[outcome]historyPoint
	order     []outcome // the outcomes in the order in which they were reached
	err       error
}

// outcome is a fact at a node.
type outcome struct {
	node machine.NodeID
	fact string
}

// historyPoint is a point in the history.
type historyPoint struct {
	event int // the event that was running; sim.None for the test's own code
	past  int // how many events had begun
}

// Reached records a good outcome: the node now has, or knows, the fact. Call it inside the event that causes the outcome. Give a
// fact the same name on all nodes. Only the first call for a node and a fact counts.
func (r *Run[M]) Reached(node machine.NodeID, fact string) {
	o := outcome{node, fact}
	if _, known := r.reached[o]; !known {
		r.reached[o], r.order = historyPoint{r.history.Running, len(r.history.Events)}, append(r.order, o)
	}
}

// Lossy sets whether messages that are sent from now on may be omitted. Initially they may. Switch it off while a cluster forms,
// or to give a protocol time for its repairs.
func (r *Run[M]) Lossy(on bool) { r.lossless = !on }

// omit reports whether to drop a message. The simulator calls it once for each message that it adds to the history, so
// r.omittable has the same indexes.
func (r *Run[M]) omit(m sim.Sent[M]) bool {
	r.omittable = append(r.omittable, !r.lossless)
	if r.lossless || !slices.Contains(r.set, nameOf(m)) {
		return false
	}

	r.omitted = append(r.omitted, len(r.omittable)-1)
	return true
}

// play runs the scenario, omitting the messages in set.
func (sc Scenario[M]) play(seed uint64, set Set) (r *Run[M]) {
	r = &Run[M]{Sim: sim.New(seed, sc.Config), set: set, reached: map[outcome]historyPoint{}}
	r.history = r.Record(r.omit)

	defer func() {
		if p := recover(); p != nil {
			r.err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()

	r.err = sc.Play(r)
	return r
}

// lost returns the messages of the set that were actually sent and dropped. One omission may prevent another message of the set
// from ever being sent.
func (r *Run[M]) lost() (set Set) {
	for _, i := range r.omitted {
		set = append(set, nameOf(r.history.Messages[i]))
	}
	return set.with()
}

// Replay runs a scenario with a set of messages omitted. The error is a *Counterexample if the assertion fails. It is another
// error if a message of the set is never sent: the set belongs to another seed, or to older code.
func Replay[M any](sc Scenario[M], seed uint64, set Set) error {
	r := sc.play(seed, set)
	if r.err != nil {
		return r.counterexample()
	}

	lost := r.lost()
	for _, m := range set {
		if !slices.Contains(lost, m) {
			return fmt.Errorf("seed %d passes, but sends no message %v that may be omitted: search again", seed, m)
		}
	}

	return nil
}

// Counterexample is a run that breaks the assertion.
type Counterexample struct {
	Seed  uint64
	Set   Set
	Lost  []string // for each message of Set, in send order: its send time and its content
	Err   error    // what the scenario returned
	Trace string   // the last events
}

func (c *Counterexample) Error() string {
	if len(c.Set) == 0 {
		return fmt.Sprintf("seed %d fails without any omission: %v", c.Seed, c.Err)
	}
	return fmt.Sprintf("seed %d fails without %v: %v", c.Seed, c.Set, c.Err)
}

func (c *Counterexample) Unwrap() error { return c.Err }

func (r *Run[M]) counterexample() *Counterexample {
	c := &Counterexample{Seed: r.Seed(), Set: r.lost(), Err: r.err, Trace: r.Trace()}
	for _, i := range r.omitted {
		m := r.history.Messages[i]
		c.Lost = append(c.Lost, fmt.Sprintf("%12v %v %s", m.At, nameOf(m), r.Format(m.Body)))
	}

	return c
}
