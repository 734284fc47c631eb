package flow

import (
	"fmt"
	"iter"
)

// pairing is what an operator with inputs of different types is, without bytes. Its output is a function of the
// inputs as they are now, so it does not matter which of them a change came from first.
type pairing interface {
	// apply takes a change of an input, of which it keeps nothing but elements, and returns the change of the output;
	// equal elements may repeat in it. After an error, a *WeightError, nothing has changed.
	apply(port int, in []item, steps *int64) ([]item, error)
	// quiet says whether changes are only held: apply then returns nothing, and looks at no pair.
	quiet(bool)
	// has says whether c is in the output; the weight of what is there is 1.
	has(c any) bool
	// kept yields an input. The inputs are all the state there is.
	kept(port int) iter.Seq[item]
	all() iter.Seq[item]
	len() int
	entries() int
}

// duo is a pairing between codecs: the engine of operators whose ports carry different elements. All but a tally have two.
type duo struct {
	in     []codec
	out    codec
	fresh  func() pairing
	core   pairing
	done   Work
	broken bool
	items  []item // what a change was decoded into, empty between changes
	room   room
}

// buildDuo returns the builder of an operator with several types of input. fresh gets the codecs of the inputs.
func buildDuo(fresh func(inputs []codec) pairing) builder {
	return func(inputs []codec, output codec) engine {
		return &duo{in: inputs, out: output, fresh: func() pairing { return fresh(inputs) }, core: fresh(inputs)}
	}
}

func (d *duo) ports() int { return len(d.in) }

// feed decodes a change of one input and gives it to core; after an error core is what it was.
func (d *duo) feed(core pairing, port int, batch []byte, done *Work) ([]item, error) {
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

func (d *duo) check(port int, batch []byte) error {
	_, err := decodeInput(nil, batch, d.in[port])
	return err
}

func (d *duo) apply(port int, batch []byte) ([]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}
	d.broken = true // until it is seen that no function panicked
	out, err := d.feed(d.core, port, batch, &d.done)
	d.broken = false
	if err != nil {
		return nil, err
	}
	encoded, n := appendBatch(nil, out, d.out, &d.room)
	d.done.Out += int64(n)
	return encoded, nil
}

func (d *duo) replace(inputs [][][]byte) ([]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}
	next, done := d.fresh(), d.done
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
	encoded, n := appendBatch(nil, diff, d.out, &d.room)
	done.Out += int64(n)
	d.core, d.done = next, done
	return encoded, nil
}

func (d *duo) trial() trial {
	core, steps := d.fresh(), int64(0)
	core.quiet(true)
	return func(port int, batch []byte, each func(elem any, take func())) {
		in, _ := decodeInput(nil, batch, d.in[port])
		try(in, each, func(in []item) { _, _ = core.apply(port, in, &steps) })
	}
}

func (d *duo) snapshot() []byte { return encodeAll(d.core.all(), d.out) }

func (d *duo) state() ([][]byte, error) {
	if d.broken {
		return nil, ErrBroken
	}
	state := make([][]byte, len(d.in))
	for port, c := range d.in {
		state[port] = encodeAll(d.core.kept(port), c)
	}
	return state, nil
}

func (d *duo) restore(state [][]byte) error {
	if len(state) != len(d.in) {
		ports := "two"
		if len(d.in) != 2 {
			ports = fmt.Sprint(len(d.in))
		}
		return fmt.Errorf("%d inputs are held, not %s", len(state), ports)
	}
	next, done := d.fresh(), d.done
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

func (d *duo) len() int { return d.core.len() }

func (d *duo) work() Work {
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
