package crdt

// This file has Effect and Observe of compositions, which pass each part of a draft on to that part's type; see draft.go.
// Effect is all or nothing. effectPart calls Effect with a copy of a part of own, and leaves that copy in its last argument.
// own takes the copies (mine) only after every part has succeeded.

// Observe implements Observer.
func (p *Pair[A, B]) Observe(draft *Pair[A, B], now int64) *Pair[A, B] {
	return &Pair[A, B]{Observe(p.First(), draft.First(), now), Observe(p.Second(), draft.Second(), now)}
}

// Effect implements Operation.
func (p *Pair[A, B]) Effect(m *Minter, own *Pair[A, B]) (*Pair[A, B], error) {
	mineA := own.a
	mineB := own.b
	a, err := effectPart(p.First(), m, &mineA)
	if err != nil {
		return nil, err
	}

	b, err := effectPart(p.Second(), m, &mineB)
	if err != nil {
		return nil, err
	}

	own.a, own.b = mineA, mineB
	return pairOrNil(a, b), nil
}

// Observe implements Observer.
func (p *LexPair[A, B]) Observe(draft *LexPair[A, B], now int64) *LexPair[A, B] {
	out := draft.Clone()
	out.a, out.b = Observe(p.First(), draft.a, now), Observe(p.Second(), draft.b, now)
	return out
}

// Effect implements Operation. What own has of the second part is valid only for the first part with which it was
// written. Deltas repeat the first part whole. So Effect assumes that the draft has only observed the changes of other
// actors there. CheckDraft can tell whether that is true.
func (p *LexPair[A, B]) Effect(m *Minter, own *LexPair[A, B]) (*LexPair[A, B], error) {
	if admitOnly(p, own, m) || m.requiresSilo("a change of a LexPair carries its first part as it is") {
		return nil, nil
	}

	mineA := own.a
	mineB := own.b
	observing := *m
	observing.rules.observed = true
	a, err := effectPart(p.First(), &observing, &mineA)
	if err != nil {
		return nil, err
	}

	m.Next = observing.Next
	m.clipped = observing.clipped
	if m.rules.check {
		_, err = effectPart(p.Second(), m, &mineB)
		return nil, err
	}

	joinPart(&mineA, a)

	// Compare the delta's first part with that of own:
	//
	//  - It is the same: the second part continues from own.
	//  - It brings something new: the second part starts empty (none).
	//  - It is less (late): every join will ignore the delta's second part, so own keeps the one that it has.
	//
	// dotRecord keeps a note of the dots that a dropped second part has used, so that other parts can close their gaps.
	late := false
	if !a.LessOrEqual(own.a) {
		mineB = own.none.Clone()
		joinPart(&mineB, dotRecord(own.b, m))
	} else {
		late = !own.a.LessOrEqual(a)
		if late {
			mineB = own.none.Clone()
		}
	}

	b, err := effectPart(p.Second(), m, &mineB)
	if err != nil {
		return nil, err
	}

	own.a = mineA
	if !late {
		own.b = mineB
	} else {
		joinPart(&own.b, dotRecord(mineB, m))
	}

	return &LexPair[A, B]{a: a, b: orNil(b)}, nil
}

// Observe implements Observer.
func (m *GMap[K, L]) Observe(draft *GMap[K, L], now int64) *GMap[K, L] {
	out := draft.like()
	for k, v := range draft.list().all {
		held, _ := m.list().get(k)
		out.put(k, Observe(held, v, now))
	}

	return out
}

// Effect implements Operation. own has a value for each key under which the replica stores something. If the values
// are counters, this is each key under which the replica has ever added something. If they are sets, it is the keys that
// changed last, at most 256; gaps under other keys stay until [CloseGaps].
func (m *GMap[K, L]) Effect(as *Minter, own *GMap[K, L]) (*GMap[K, L], error) {
	out := m.like()
	stored := keyMap[K, L]{}
	for _, e := range m.list().sorted(out.keys) { // in order, so that everybody hands out the same dots
		k := e.key
		v := e.value
		mine, _ := own.list().get(k)
		if isNil(mine) && own.least != nil {
			mine = own.least()
		}

		delta, err := effectPart(v, as, &mine)
		if err != nil {
			return nil, err
		}

		if !delta.IsEmpty() {
			out.put(k, delta)
		}
		if !mine.IsEmpty() {
			stored.put(k, mine)
		}
	}

	more := false // own gets a new key for which it stores only dots
	for k, mine := range stored.all {
		if _, had := own.list().get(k); !had && as != nil && as.rules.mintedDots != nil && !more {
			_, more = onlyDots(mine)
		}
		own.put(k, mine)
	}

	// Such keys serve only to close gaps, so own may forget the oldest.
	if more && own.list().size() > trackedKeys {
		own.prune(as)
	}

	return orNil(out), nil
}

// Observe implements [Observer] for the struct.
func (l *Layout[S]) Observe(s, draft *S, now int64) *S {
	out := new(S)
	for _, f := range l.fields {
		f.observe(s, draft, now, out)
	}

	l.sideTable.add(out, l.sideTable.get(draft)) // the fields that this build lacks, for Effect to refuse
	return l.Delta(out)
}

// Effect implements [Operation] for the struct.
func (l *Layout[S]) Effect(draft *S, m *Minter, own *S) (*S, error) {
	if m != nil && m.rules.walk != nil {
		return l.closeGaps(draft, m.rules.walk), nil
	}

	if m != nil && m.rules.admit != nil {
		l.admit(draft, own, m.rules.admit)
		return nil, nil
	}

	if parts := l.sideTable.get(draft); len(parts) > 0 { // the draft changes fields that this build lacks
		first := opaqueField // all silos must give the same reason
		for _, p := range parts {
			first = min(first, p.field)
		}
		return nil, &UnknownField{l.name, int(first)}
	}

	out := new(S)
	var keep []func() // each stores one field's copy in own
	for _, f := range l.fields {
		k, err := f.effect(draft, m, own, out)
		if err != nil {
			return nil, err
		}
		keep = append(keep, k)
	}

	for _, k := range keep {
		k()
	}

	out = l.Delta(out)
	if n := m.naming(); n != nil {
		n.made = out // tells checkNaming that a Layout has made the delta
	}

	return out, nil
}
