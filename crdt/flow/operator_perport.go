package flow

import (
	"fmt"
	"iter"
)

// This file is the engine of the operators that distinguish their ports (inputs): Join, Product, Intersection,
// DifferenceNonMonotone, and folds over All. An Operator (operator.go) calls perPortEngine with encoded batches. The engine decodes
// them, passes them to the operator's logic, which is a perPortCore, and encodes the result. The state of a perPortCore is its
// inputs. So replace and restore feed a new perPortCore, and keep it only if there was no error.

// perPortCore is the logic of an operator that distinguishes its ports, and works on decoded elements. Its output depends only on
// the current inputs, and not on the order in which their changes arrived.
type perPortCore interface {
	// apply applies a change of an input, and returns the change of the output, in which equal elements may repeat. It retains
	// the elements of in, but not the slice. The only error is a *WeightError, after which nothing has changed.
	apply(port int, in []item, steps *int64) ([]item, error)
	// discardOutput(true) declares that the caller ignores what apply returns. A join then only stores its inputs, and creates no
	// pairs.
	discardOutput(bool)
	// has reports whether c is in the output. Every element of the output has weight 1.
	has(c any) bool
	// savedInput yields the input at port. The inputs are the entire state of a perPortCore.
	savedInput(port int) iter.Seq[item]
	all() iter.Seq[item]
	len() int
	entries() int
}

// perPortEngine is the engine around a perPortCore. It has two ports, except that a bagFold may have any number.
type perPortEngine struct {
	in          []codec
	out         codec
	newCore     func() perPortCore
	core        perPortCore
	counters    Work
	broken      bool
	items       []item // reusable buffer for a decoded change, empty between changes
	batchBuffer batchBuffer
}

// buildPerPort returns the builder of an operator with several types of input. newCore receives the codecs of the inputs.
func buildPerPort(newCore func(inputs []codec) perPortCore) builder {
	return func(inputs []codec, output codec) engine {
		return &perPortEngine{in: inputs, out: output, newCore: func() perPortCore { return newCore(inputs) }, core: newCore(inputs)}
	}
}

func (d *perPortEngine) ports() int { return len(d.in) }

// feed decodes a change of one input and applies it to core. After an error, core is unchanged.
func (d *perPortEngine) feed(core perPortCore, port int, batch []byte, counters *Work) ([]item, error) {
	in, err := decodeInput(d.items, batch, d.in[port])
	if err != nil {
		return nil, err
	}

	out, err := core.apply(port, in, &counters.Steps)
	if err == nil {
		counters.In += int64(len(in))
	}

	d.items = resetItems(in)
	return out, err
}

func (d *perPortEngine) check(port int, batch []byte) error {
	_, err := decodeInput(nil, batch, d.in[port])
	return err
}

func (d *perPortEngine) apply(port int, batch []byte) ([]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}

	d.broken = true // stays set if a function panics
	out, err := d.feed(d.core, port, batch, &d.counters)
	d.broken = false

	if err != nil {
		return nil, err
	}

	encoded, n := appendBatch(nil, out, d.out, &d.batchBuffer)
	d.counters.Out += int64(n)
	return encoded, nil
}

func (d *perPortEngine) replace(inputs [][][]byte) ([]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}

	next := d.newCore()
	counters := d.counters
	next.discardOutput(true)

	for port, batches := range inputs {
		for i, batch := range batches {
			if _, err := d.feed(next, port, batch, &counters); err != nil {
				return nil, fmt.Errorf("port %d, batch %d: %w", port, i, err)
			}
		}
	}

	next.discardOutput(false)
	var diff []item // never materialize both outputs in full: they may be far larger than the inputs
	for it := range next.all() {
		if !d.core.has(it.Elem) {
			diff = append(diff, it)
		}
	}

	for it := range d.core.all() {
		if !next.has(it.Elem) {
			diff = append(diff, item{it.Elem, -1})
		}
	}

	encoded, n := appendBatch(nil, diff, d.out, &d.batchBuffer)
	counters.Out += int64(n)
	d.core, d.counters = next, counters

	return encoded, nil
}

func (d *perPortEngine) newReplayer() replayer {
	core := d.newCore()
	steps := int64(0)
	core.discardOutput(true)

	return func(port int, batch []byte, each func(elem any, applyElem func())) {
		in, _ := decodeInput(nil, batch, d.in[port])
		replayItems(in, each, func(in []item) { _, _ = core.apply(port, in, &steps) })
	}
}

func (d *perPortEngine) snapshot() []byte { return encodeAll(d.core.all(), d.out) }

func (d *perPortEngine) state() ([][]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}

	state := make([][]byte, len(d.in))
	for port, c := range d.in {
		state[port] = encodeAll(d.core.savedInput(port), c)
	}

	return state, nil
}

func (d *perPortEngine) restore(state [][]byte) error {
	if len(state) != len(d.in) {
		ports := "two"
		if len(d.in) != 2 {
			ports = fmt.Sprint(len(d.in))
		}
		return fmt.Errorf("%d inputs are held, not %s", len(state), ports)
	}

	next := d.newCore()
	counters := d.counters
	next.discardOutput(true)

	for port, batch := range state {
		if _, err := d.feed(next, port, batch, &counters); err != nil {
			return fmt.Errorf("input %d: %w", port, err)
		}
	}

	next.discardOutput(false)
	counters.In = d.counters.In
	d.core, d.counters, d.broken = next, counters, false

	return nil
}

func (d *perPortEngine) len() int { return d.core.len() }

func (d *perPortEngine) work() Work {
	w := d.counters
	w.Entries = d.core.entries()
	return w
}

// encodeAll returns the canonical batch of what seq yields.
func encodeAll(seq iter.Seq[item], c codec) []byte {
	var items []item
	for it := range seq {
		items = append(items, it)
	}
	return AppendBatch(nil, items, c)
}
