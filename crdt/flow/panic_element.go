package flow

// When a function of an operator panics, this file finds the element that caused the panic, for Panicked.Element.
// Operator.wrapPanic calls findPanicElement, which replays the input on a new, empty instance of the operator: first batch by
// batch, and then element by element within the batch that panics. The operator that has panicked is not touched.

// replayer feeds a batch to a scratch instance of an operator, which is initially empty. If each is nil, it applies the whole
// batch. Otherwise it calls each for every element, with a function applyElem that applies that element.
type replayer func(port int, batch []byte, each func(elem any, applyElem func()))

// replayItems is the part of a replayer that follows decoding. It calls apply to apply items to the scratch instance. It sets all
// weights to 1, so that an element that leaves is also passed to the application's functions. Those functions are pure, so they
// behave as they did when the element entered.
func replayItems(in []item, each func(elem any, apply func()), apply func([]item)) {
	for i := range in {
		in[i].Weight = 1
	}

	if each == nil {
		apply(in)
		return
	}

	for i := range in {
		each(in[i].Elem, func() { apply(in[i : i+1 : i+1]) })
	}
}

// findPanicElement returns the element on which a function of an operator panics when the operator is given these inputs, or nil
// if no single element can be identified. It costs about as much as applying the inputs twice.
func findPanicElement(newReplayer func() replayer, inputs [][][]byte) (found any) {
	type input struct {
		port  int
		batch []byte
	}

	var all []input
	for port, batches := range inputs {
		for _, batch := range batches {
			all = append(all, input{port, batch})
		}
	}

	replay := newReplayer()
	for i, in := range all {
		if !panics(func() { replay(in.port, in.batch, nil) }) {
			continue
		}

		replay = newReplayer()
		for _, earlier := range all[:i] {
			replay(earlier.port, earlier.batch, nil)
		}

		replay(in.port, in.batch, func(elem any, applyElem func()) {
			if found == nil && panics(applyElem) {
				found = elem
			}
		})

		return found
	}

	if len(all) == 1 { // the panic depends on earlier input, so name an element only if the batch has just one
		n := 0
		replay(all[0].port, all[0].batch, func(elem any, _ func()) {
			found = elem
			n = n + 1
		})

		if n > 1 {
			found = nil
		}
	}

	return found
}

func panics(f func()) (panicked bool) {
	defer func() { panicked = recover() != nil }()
	f()
	return false
}
