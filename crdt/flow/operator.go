package flow

import (
	"errors"
	"fmt"
	"iter"
)

// This file has Operator, by which a host runs one node, and the layers below it. An engine decodes and encodes batches, and a
// core has the operator's own logic. coreEngine is the engine of the operators that treat all ports (inputs) alike;
// operator_perport.go has the engine of the other operators. An engine sets broken while the application's functions run, so a
// panic leaves it set, and later changes are refused.

// ErrBroken reports that an operator, a gate or a network stopped in the middle of a change, so its contents may be inconsistent. A
// function panicked (Panicked), or a node in the middle of the graph refused its input. Create a new one and give it its inputs
// again, or Restore a state.
var ErrBroken = errors.New("a function panicked, or a change was refused, in the middle of a change; " +
	"create it again and give it its inputs again, or restore a state")

// Panicked is the value with which an operator panics if one of its functions has panicked.
type Panicked struct {
	Node  string // the node whose function panicked
	Place string // file:line of the node's declaration
	Value any    // what the function panicked with
	// Element is the input element on which the function panicked, or nil if no single element can be identified.
	Element any
}

// Error names the node and the element. The stack trace of the panic shows where the function itself panicked.
func (p *Panicked) Error() string {
	location := ""
	if p.Element != nil {
		location = fmt.Sprintf(" at the element %.200s", fmt.Sprintf("%+v", p.Element))
	}
	return fmt.Sprintf("flow: a function of node %q at %s panicked%s: %v", p.Node, p.Place, location, p.Value)
}

// Unwrap returns the value of the panic if it is an error.
func (p *Panicked) Unwrap() error {
	err, _ := p.Value.(error)
	return err
}

// Work counts what an operator has done since it was created. The counts are exact, not sampled. The same sequence of calls gives
// the same counts, except for differences in the order in which groups are visited.
type Work struct {
	In      int64 // weighted elements that came in
	Out     int64 // weighted elements that went out
	Steps   int64 // accesses to an index; in an ordered index, each visited node counts
	Entries int   // entries currently held in indexes and in the output view
}

// Operator is one running instance of a node, for hosts. It takes and returns encoded batches. The same inputs in
// the same order give the same bytes. It is not safe for concurrent use.
type Operator struct {
	node   NodeInfo
	engine engine
}

// engine is an operator that takes and returns bytes.
type engine interface {
	ports() int
	apply(port int, batch []byte) ([]byte, error)
	check(port int, batch []byte) error // returns the error that apply would return, without applying the batch
	newReplayer() replayer
	replace(inputs [][][]byte) ([]byte, error)
	snapshot() []byte
	state() ([][]byte, error)     // batches from which restore recreates the same state
	restore(state [][]byte) error // nothing has changed after an error
	len() int
	work() Work
}

// Node describes the node that o runs.
func (o *Operator) Node() NodeInfo { return o.node }

// Ports returns the number of inputs of o. A source has one, its feed.
func (o *Operator) Ports() int { return o.engine.ports() }

// Apply applies a change of the input at port, encoded with that input's codec (for a source, its own). It returns
// the change of the output, encoded with the node's codec, or nil if nothing changed. The output does not alias the
// batch. It costs O(change) index accesses; see the function that declared the node.
//
// Errors wrap a *BatchError or a *WeightError; nothing has changed then. ErrBroken, wrapped, means that an earlier change was
// only partly applied. If a function of the node panics, Apply panics with a *Panicked, and the operator is broken.
func (o *Operator) Apply(port int, batch []byte) ([]byte, error) {
	if port < 0 || port >= o.engine.ports() {
		return nil, noPortError(o.node.Name, port, o.engine.ports())
	}

	defer o.wrapPanic(func() [][][]byte {
		inputs := make([][][]byte, o.engine.ports())
		inputs[port] = [][]byte{batch}
		return inputs
	})

	out, err := o.engine.apply(port, batch)
	if err != nil {
		return nil, fmt.Errorf("flow: node %q, port %d: %w", o.node.Name, port, err)
	}

	return out, nil
}

// Replace replaces all earlier inputs, for use after an upstream node was reset. inputs[port] holds the batches of that
// port's snapshot. Replace returns the difference between the new and the old output as one batch (see SplitBatch),
// or nil if there is none. It costs O(inputs + old output).
//
// Errors and panics are those of Apply. The state is unchanged even after a panic.
func (o *Operator) Replace(inputs [][][]byte) ([]byte, error) {
	if len(inputs) != o.engine.ports() {
		return nil, fmt.Errorf("flow: node %q has %d ports, %d inputs are given", o.node.Name, o.engine.ports(), len(inputs))
	}
	defer o.wrapPanic(func() [][][]byte { return inputs })

	out, err := o.engine.replace(inputs)
	if err != nil {
		return nil, fmt.Errorf("flow: node %q, replacing inputs: %w", o.node.Name, err)
	}

	return out, nil
}

// wrapPanic, when deferred, turns a panic into a *Panicked, which names the node and the element of the inputs that caused
// it.
func (o *Operator) wrapPanic(inputs func() [][][]byte) {
	if p := recover(); p != nil {
		panic(&Panicked{o.node.Name, o.node.Place, p, findPanicElement(o.engine.newReplayer, inputs())})
	}
}

// noPortError returns the error for a port that does not exist. It lists the ports that the node has.
func noPortError(node string, port, ports int) error {
	available := "it has port 0 alone"
	if ports > 1 {
		available = fmt.Sprintf("it has ports 0 to %d", ports-1)
	}
	if ports == 2 {
		available = "it has ports 0 and 1"
	}

	return fmt.Errorf("flow: node %q has no port %d: %s", node, port, available)
}

// Len returns the number of elements in the output.
func (o *Operator) Len() int { return o.engine.len() }

// Snapshot returns the whole output, as it is at the call, in batches of at most limit bytes. An element longer than limit gets a
// batch of its own. With a limit of 0 or less, there is one batch. The elements are sorted by their encodings, so equal outputs
// give equal bytes. Snapshot costs O(n log n), and holds the encoded output in memory while the sequence is in use.
func (o *Operator) Snapshot(limit int) iter.Seq[[]byte] {
	return SplitBatch(o.engine.snapshot(), limit)
}

// Work returns the counters.
func (o *Operator) Work() Work { return o.engine.work() }

// core is the logic of an operator whose ports all carry one type, and works on decoded elements. If it has a method savedInput,
// its saved state is its input. Otherwise the state is its output, which it restores with a method load.
type core interface {
	// apply applies a change, and returns the change of the output, which may reuse the memory of in and may repeat equal
	// elements. It retains the elements of in, but not the slice. The only error is a *WeightError, after which nothing has
	// changed.
	apply(in []item, steps *int64) ([]item, error)
	all() iter.Seq[item]
	len() int
	entries() int
}

// coreEngine is the engine around a core.
type coreEngine struct {
	in          []codec
	out         codec
	newCore     func() core
	core        core
	counters    Work
	broken      bool
	items       []item // reusable buffer for a decoded change, empty between changes
	batchBuffer batchBuffer
}

// buildCore returns the builder of an operator with one type of input. newCore receives the codecs of that input and of the
// output.
func buildCore(newCore func(in, out codec) core) builder {
	return func(inputs []codec, output codec) engine {
		s := &coreEngine{in: inputs, out: output, newCore: func() core { return newCore(inputs[0], output) }}
		s.core = s.newCore()
		return s
	}
}

// buildSource is the builder of a source, whose only port carries its own elements.
func buildSource(_ []codec, output codec) engine { return buildUnion([]codec{output}, output) }

func (s *coreEngine) ports() int { return len(s.in) }

func (s *coreEngine) apply(port int, batch []byte) ([]byte, error) {
	if s.broken {
		return nil, ErrBroken
	}

	in, err := decodeInput(s.items, batch, s.in[port])
	if err != nil {
		return nil, err
	}

	s.broken = true
	out, err := s.core.apply(in, &s.counters.Steps)
	mustBeReadable(out, s.out)
	s.broken = false

	if err != nil {
		return nil, err
	}

	encoded, n := appendBatch(nil, out, s.out, &s.batchBuffer)
	s.counters.In += int64(len(in))
	s.counters.Out += int64(n)
	clear(out) // out may share the array of in and extend beyond len(in)
	s.items = resetItems(in)

	return encoded, nil
}

// resetItems clears items and returns the empty slice for reuse in the next change. It returns nil if the slice is too large to
// retain.
func resetItems(items []item) []item {
	if cap(items) > maxRetainedBuffer {
		return nil
	}
	clear(items)
	return items[:0]
}

func (s *coreEngine) replace(inputs [][][]byte) ([]byte, error) {
	if s.broken {
		return nil, ErrBroken
	}

	next := s.newCore()
	counters := s.counters
	for port, batches := range inputs {
		for i, batch := range batches {
			in, err := decodeInput(nil, batch, s.in[port])
			if err == nil {
				var out []item
				out, err = next.apply(in, &counters.Steps)
				mustBeReadable(out, s.out)
			}

			if err != nil {
				return nil, fmt.Errorf("port %d, batch %d: %w", port, i, err)
			}

			counters.In += int64(len(in))
		}
	}

	diff := make([]item, 0, next.entries())
	for it := range next.all() {
		diff = append(diff, it)
	}

	for it := range s.core.all() {
		diff = append(diff, item{it.Elem, -it.Weight})
	}

	encoded, n := appendBatch(nil, diff, s.out, &s.batchBuffer)
	counters.Out += int64(n)
	s.core, s.counters = next, counters

	return encoded, nil
}

func (s *coreEngine) newReplayer() replayer {
	core := s.newCore()
	steps := int64(0)
	return func(port int, batch []byte, each func(elem any, applyElem func())) {
		in, _ := decodeInput(nil, batch, s.in[port])
		replayItems(in, each, func(in []item) {
			out, _ := core.apply(in, &steps)
			mustBeReadable(out, s.out)
		})
	}
}

func (s *coreEngine) snapshot() []byte { return encodeAll(s.core.all(), s.out) }

func (s *coreEngine) check(port int, batch []byte) error {
	_, err := decodeInput(nil, batch, s.in[port])
	return err
}

func (s *coreEngine) state() ([][]byte, error) {
	if s.broken {
		return nil, ErrBroken
	}
	if k, ok := s.core.(interface{ savedInput() iter.Seq[item] }); ok {
		return [][]byte{encodeAll(k.savedInput(), s.in[0])}, nil
	}

	return [][]byte{s.snapshot()}, nil
}

func (s *coreEngine) restore(state [][]byte) error {
	if len(state) != 1 {
		return fmt.Errorf("%d collections are held, not one", len(state))
	}

	next := s.newCore()
	counters := s.counters
	if l, ok := next.(interface{ load([]item) error }); ok {
		view, err := decodeInput(nil, state[0], s.out)
		if err == nil {
			err = l.load(view)
		}

		if err != nil {
			return fmt.Errorf("the view: %w", err)
		}
	} else {
		in, err := decodeInput(nil, state[0], s.in[0])
		if err == nil {
			_, err = next.apply(in, &counters.Steps)
		}

		if err != nil {
			return fmt.Errorf("the input: %w", err)
		}
	}

	s.core, s.counters, s.broken = next, counters, false
	return nil
}

func (s *coreEngine) len() int { return s.core.len() }

func (s *coreEngine) work() Work {
	w := s.counters
	w.Entries = s.core.entries()
	return w
}
