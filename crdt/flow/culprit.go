package flow

// When a function of an operator panics, this file finds the element that caused it, for Panicked.Element.
// Operator.wrapPanic calls culprit. That replays the input on a new, empty instance of the operator: first batch by batch,
// and then element by element within the batch that panics. The operator that has panicked is not touched.

// trial feeds a batch to a scratch instance of an operator, which is empty at first. If each is nil, it applies the whole
// batch. Otherwise it calls each for every element, and take applies that element.
type trial func(port int, batch []byte, each func(elem any, take func()))

// try is the part of a trial after decoding; take applies items. It sets all weights to 1, so that an element that leaves is
// also given to the functions. Those are pure, so they do the same as when it entered.
func try(in []item, each func(elem any, take func()), take func([]item)) {
	for i := range in {
		in[i].Weight = 1
	}

	if each == nil {
		take(in)
		return
	}

	for i := range in {
		each(in[i].Elem, func() { take(in[i : i+1 : i+1]) })
	}
}

// culprit returns the element at which a function of an operator panics when it is given these inputs, nil where no
// single one can be named. It costs about as much as giving them twice.
func culprit(begin func() trial, inputs [][][]byte) (found any) {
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

	t := begin()
	for i, in := range all {
		if !panics(func() { t(in.port, in.batch, nil) }) {
			continue
		}

		t = begin()
		for _, earlier := range all[:i] {
			t(earlier.port, earlier.batch, nil)
		}

		t(in.port, in.batch, func(elem any, take func()) {
			if found == nil && panics(take) {
				found = elem
			}
		})

		return found
	}

	if len(all) == 1 { // it panics together with what the operator holds
		n := 0
		t(all[0].port, all[0].batch, func(elem any, _ func()) {
			found = elem
			n = n + 1
		})

		if n > 1 {
			found = nil
		}
	}

	return found
}

func panics(f func()) (did bool) {
	defer func() { did = recover() != nil }()
	f()
	return false
}
