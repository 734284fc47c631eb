package flow

import (
	"fmt"
	"iter"
)

// This file is the engine of the operators that tell their ports apart: Join, Product, Intersection, DifferenceNonMonotone,
// and folds over All. An Operator (operator.go) calls pairingEngine with encoded batches. That decodes them, gives them to
// the operator's logic, a pairing, and encodes the result. The state of a pairing is its inputs. So replace and restore feed
// a new pairing, and keep it only if all went well.

// pairing is the logic of an operator that tells its ports apart, on decoded elements. Its output depends only on the
// present inputs, and not on the order in which their changes came.
type pairing interface {
	// apply takes a change of an input, of which it keeps nothing but elements, and returns the change of the output;
	// equal elements may repeat in it. After an error, a *WeightError, nothing has changed.
	apply(port int, in []item, steps *int64) ([]item, error)
	// quiet(true) says that the caller ignores what apply returns. A join then only stores its inputs, and makes no pairs.
	quiet(bool)
	// has says whether c is in the output; the weight of what is there is 1.
	has(c any) bool
	// kept yields an input. The inputs are all the state there is.
	kept(port int) iter.Seq[item]
	all() iter.Seq[item]
	len() int
	entries() int
}

// pairingEngine is the engine around a pairing. It has two ports, except that a bagFold may have any number.
type pairingEngine struct {
	in          []codec
	out         codec
	fresh       func() pairing
	core        pairing
	done        Work
	broken      bool
	items       []item // what a change was decoded into, empty between changes
	batchBuffer batchBuffer
}

// buildPairing returns the builder of an operator with several types of input. fresh gets the codecs of the inputs.
func buildPairing(fresh func(inputs []codec) pairing) builder {
	return func(inputs []codec, output codec) engine {
		return &pairingEngine{in: inputs, out: output, fresh: func() pairing { return fresh(inputs) }, core: fresh(inputs)}
	}
}

func (d *pairingEngine) ports() int { return len(d.in) }

// feed decodes a change of one input and gives it to core; after an error core is what it was.
func (d *pairingEngine) feed(core pairing, port int, batch []byte, done *Work) ([]item, error) {
	in, err := decodeInput(d.items, batch, d.in[port])
	if err != nil {
		return nil, err
	}

	out, err := core.apply(port, in, &done.Steps)
	if err == nil {
		done.In += int64(len(in))
	}

	d.items = emptied(in)
	return out, err
}

func (d *pairingEngine) check(port int, batch []byte) error {
	_, err := decodeInput(nil, batch, d.in[port])
	return err
}

func (d *pairingEngine) apply(port int, batch []byte) ([]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}

	d.broken = true // until it is seen that no function panicked
	out, err := d.feed(d.core, port, batch, &d.done)
	d.broken = false

	if err != nil {
		return nil, err
	}

	encoded, n := appendBatch(nil, out, d.out, &d.batchBuffer)
	d.done.Out += int64(n)
	return encoded, nil
}

func (d *pairingEngine) replace(inputs [][][]byte) ([]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}

	next := d.fresh()
	done := d.done
	next.quiet(true)

	for port, batches := range inputs {
		for i, batch := range batches {
			if _, err := d.feed(next, port, batch, &done); err != nil {
				return nil, fmt.Errorf("port %d, batch %d: %w", port, i, err)
			}
		}
	}

	next.quiet(false)
	var diff []item // never both outputs whole: they may be far larger than the inputs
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
	done.Out += int64(n)
	d.core, d.done = next, done

	return encoded, nil
}

func (d *pairingEngine) trial() trial {
	core := d.fresh()
	steps := int64(0)
	core.quiet(true)

	return func(port int, batch []byte, each func(elem any, take func())) {
		in, _ := decodeInput(nil, batch, d.in[port])
		try(in, each, func(in []item) { _, _ = core.apply(port, in, &steps) })
	}
}

func (d *pairingEngine) snapshot() []byte { return encodeAll(d.core.all(), d.out) }

func (d *pairingEngine) state() ([][]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}

	state := make([][]byte, len(d.in))
	for port, c := range d.in {
		state[port] = encodeAll(d.core.kept(port), c)
	}

	return state, nil
}

func (d *pairingEngine) restore(state [][]byte) error {
	if len(state) != len(d.in) {
		ports := "two"
		if len(d.in) != 2 {
			ports = fmt.Sprint(len(d.in))
		}
		return fmt.Errorf("%d inputs are held, not %s", len(state), ports)
	}

	next := d.fresh()
	done := d.done
	next.quiet(true)

	for port, batch := range state {
		if _, err := d.feed(next, port, batch, &done); err != nil {
			return fmt.Errorf("input %d: %w", port, err)
		}
	}

	next.quiet(false)
	done.In = d.done.In
	d.core, d.done, d.broken = next, done, false

	return nil
}

func (d *pairingEngine) len() int { return d.core.len() }

func (d *pairingEngine) work() Work {
	w := d.done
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
