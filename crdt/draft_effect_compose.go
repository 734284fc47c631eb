package crdt

// This file has the Effect and Observe methods of compositions, which pass each part of a draft on to that part's type; see
// draft.go. Effect's argument writerState is the part of the state that the applying replica stores for itself. Effect is all or
// nothing. effectPart calls Effect with a copy of a part of writerState, and leaves that copy in its last argument. The copies are
// stored in writerState only after every part has succeeded.

// Observe implements Observer.
func (p *Pair[A, B]) Observe(draft *Pair[A, B], now int64) *Pair[A, B] {
	return &Pair[A, B]{Observe(p.First(), draft.First(), now), Observe(p.Second(), draft.Second(), now)}
}

// Effect implements Operation.
func (p *Pair[A, B]) Effect(m *Minter, writerState *Pair[A, B]) (*Pair[A, B], error) {
	writerStateA := writerState.a
	writerStateB := writerState.b
	a, err := effectPart(p.First(), m, &writerStateA)
	if err != nil {
		return nil, err
	}

	b, err := effectPart(p.Second(), m, &writerStateB)
	if err != nil {
		return nil, err
	}

	writerState.a, writerState.b = writerStateA, writerStateB
	return pairOrNil(a, b), nil
}

// Observe implements Observer.
func (p *LexPair[A, B]) Observe(draft *LexPair[A, B], now int64) *LexPair[A, B] {
	out := draft.Clone()
	out.a, out.b = Observe(p.First(), draft.a, now), Observe(p.Second(), draft.b, now)
	return out
}

// Effect implements Operation. The second part of writerState is valid only for the first part with which it was written. Deltas
// repeat the first part in full. So Effect assumes that the draft has only observed the changes of other actors in the first part.
// CheckDraft can verify this assumption.
func (p *LexPair[A, B]) Effect(m *Minter, writerState *LexPair[A, B]) (*LexPair[A, B], error) {
	if admitOnly(p, writerState, m) || m.requiresSilo("a change of a LexPair carries its first part as it is") {
		return nil, nil
	}

	writerStateA := writerState.a
	writerStateB := writerState.b
	firstMinter := *m
	firstMinter.options.inLexFirst = true
	a, err := effectPart(p.First(), &firstMinter, &writerStateA)
	if err != nil {
		return nil, err
	}

	m.Next = firstMinter.Next
	m.clipped = firstMinter.clipped
	if m.options.checkOnly {
		_, err = effectPart(p.Second(), m, &writerStateB)
		return nil, err
	}

	joinPart(&writerStateA, a)

	// Compare the delta's first part with the first part of writerState:
	//
	//   - If they are equal, the second part continues from writerState.
	//   - If the delta's first part has something new, the second part starts empty.
	//   - If the delta's first part is less (isStale), every join will ignore the delta's second part, so writerState keeps
	//     its second part.
	//
	// dotRecord records the dots that a dropped second part has used, so that other parts can close their gaps.
	isStale := false
	if !a.LessOrEqual(writerState.a) {
		writerStateB = writerState.emptySecond.Clone()
		joinPart(&writerStateB, dotRecord(writerState.b, m))
	} else {
		isStale = !writerState.a.LessOrEqual(a)
		if isStale {
			writerStateB = writerState.emptySecond.Clone()
		}
	}

	b, err := effectPart(p.Second(), m, &writerStateB)
	if err != nil {
		return nil, err
	}

	writerState.a = writerStateA
	if !isStale {
		writerState.b = writerStateB
	} else {
		joinPart(&writerState.b, dotRecord(writerStateB, m))
	}

	return &LexPair[A, B]{a: a, b: orNil(b)}, nil
}

// Observe implements Observer.
func (m *GMap[K, L]) Observe(draft *GMap[K, L], now int64) *GMap[K, L] {
	out := draft.emptyLike()
	for k, v := range draft.entryMap().all {
		current, _ := m.entryMap().get(k)
		out.put(k, Observe(current, v, now))
	}

	return out
}

// Effect implements Operation. writerState has a value for each key under which the replica stores something. If the values are counters,
// these are all keys under which the replica has ever added something. If they are sets, they are the keys that changed last, at
// most 256; gaps under other keys stay until [CloseGaps].
func (m *GMap[K, L]) Effect(minter *Minter, writerState *GMap[K, L]) (*GMap[K, L], error) {
	out := m.emptyLike()
	stored := keyMap[K, L]{}
	for _, e := range m.entryMap().sorted(out.keys) { // sorted, so that all replicas assign the same dots
		k := e.key
		v := e.value
		storedValue, _ := writerState.entryMap().get(k)
		if isNil(storedValue) && writerState.newValue != nil {
			storedValue = writerState.newValue()
		}

		delta, err := effectPart(v, minter, &storedValue)
		if err != nil {
			return nil, err
		}

		if !delta.IsEmpty() {
			out.put(k, delta)
		}
		if !storedValue.IsEmpty() {
			stored.put(k, storedValue)
		}
	}

	addsDotOnlyKey := false // writerState gets a new key for which it stores only dots
	for k, storedValue := range stored.all {
		if _, existed := writerState.entryMap().get(k); !existed && minter != nil && minter.options.mintedDots != nil && !addsDotOnlyKey {
			_, addsDotOnlyKey = onlyDots(storedValue)
		}
		writerState.put(k, storedValue)
	}

	// Such keys serve only to close gaps, so writerState may forget the oldest.
	if addsDotOnlyKey && writerState.entryMap().size() > maxTrackedKeys {
		writerState.prune(minter)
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
func (l *Layout[S]) Effect(draft *S, m *Minter, writerState *S) (*S, error) {
	if m != nil && m.options.walk != nil {
		return l.closeGaps(draft, m.options.walk), nil
	}

	if m != nil && m.options.admit != nil {
		l.admit(draft, writerState, m.options.admit)
		return nil, nil
	}

	if parts := l.sideTable.get(draft); len(parts) > 0 { // the draft changes fields that this build lacks
		first := opaqueField // all silos must report the same field
		for _, p := range parts {
			first = min(first, p.field)
		}
		return nil, &UnknownField{l.name, int(first)}
	}

	out := new(S)
	var commits []func() // each stores one field's copy in writerState
	for _, f := range l.fields {
		commit, err := f.effect(draft, m, writerState, out)
		if err != nil {
			return nil, err
		}
		commits = append(commits, commit)
	}

	for _, commit := range commits {
		commit()
	}

	out = l.Delta(out)
	if n := m.deviceSettings(); n != nil {
		n.layoutDelta = out // tells checkTranslatable that a Layout has created the delta
	}

	return out, nil
}
