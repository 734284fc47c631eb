package crdt

// This file has JoinTrace of the types that are built on a keyMap. One key may have several entries there, its variants.
// Callers must hear of each key once, so only the entry that leads its variants is reported.

// JoinTrace is a Join that reports each element that entered the set, once and in no order, after the set has taken
// the delta. added may be nil. It may read the set, but not change it.
func (s *GSet[E]) JoinTrace(delta *GSet[E], added func(E)) (novelty *GSet[E]) {
	var had map[E]bool // elements that the set shows already: a new variant of one is not reported
	if s.entries.foreign != nil || delta.inner().list().foreign != nil {
		had = map[E]bool{}
		for e := range delta.inner().list().all {
			had[e.v] = s.Contains(e.v)
		}
	}

	novelty = s.Join(delta)
	if news := novelty.inner().list(); added != nil {
		for e := range news.all {
			if news.leads(e) && !had[e.v] {
				added(e.v)
			}
		}
	}

	return novelty
}

// JoinTrace is a Join that reports each key and value that is new, then each that is gone, in no order, after the map
// has taken the delta. A value that is overwritten is gone. A value that is written again is reported both as gone
// and as new. The functions may be nil. They may read the map, but not change it. JoinTrace costs what Join costs.
func (m *RegisterMap[K, V]) JoinTrace(delta *RegisterMap[K, V], born, died func(K, V)) (novelty *RegisterMap[K, V]) {
	type was struct {
		k K
		v V
	}

	var before []was // of the keys that the delta writes
	if died != nil && m != delta && !m.IsEmpty() {
		for k := range delta.list().all {
			if v, live := m.Get(k.v); live && delta.entries.leads(k) {
				before = append(before, was{k.v, v})
			}
		}
	}

	novelty = m.Join(delta)
	if born != nil {
		for k := range novelty.list().all {
			if v, live := m.Get(k.v); live && novelty.entries.leads(k) {
				born(k.v, v)
			}
		}
	}

	for _, w := range before {
		if _, _, written := novelty.list().first(w.k); written {
			died(w.k, w.v)
		}
	}

	return novelty
}

// JoinTrace is a Join that first reports each key whose value is about to change, once and in no order, before
// anything changes. touched may be nil. It may read the map, but not change it. JoinTrace costs what Join costs, and
// a comparison of each value of the delta.
func (m *GMap[K, L]) JoinTrace(delta *GMap[K, L], touched func(K)) (novelty *GMap[K, L]) {
	if touched != nil && m != delta {
		for k := range delta.list().all {
			if !delta.entries.leads(k) {
				continue
			}

			for variant, theirs := range delta.entries.variants(k.v) {
				if mine, ok := m.list().get(variant); !ok || !theirs.LessOrEqual(mine) {
					touched(k.v)
					break
				}
			}
		}
	}

	return m.Join(delta)
}
