package flow

// trial gives a batch of an input to a new instance of an operator, which is empty at first: whole where each is nil,
// else one element after the other, each when take is called.
type trial func(port int, batch []byte, each func(elem any, take func()))

// try does what a trial does with what it has decoded. Every element comes in once: functions are pure, and what
// leaves has been given to them before.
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
		t(all[0].port, all[0].batch, func(elem any, _ func()) { found, n = elem, n+1 })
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
