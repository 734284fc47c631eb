package crdt

// This file has the JoinTrace methods of the types that are built on a keyMap. One key may have several entries in a keyMap, its
// variants, if another build has written it with fields that this build lacks. Each key must be reported to callers only once, so
// only its first variant is reported.

// JoinTrace is like Join, but also reports each element that entered the set, once and in unspecified order, after the set has
// joined the delta. added may be nil. It may read the set, but not change it.
func (s *GSet[E]) JoinTrace(delta *GSet[E], added func(E)) (novelty *GSet[E]) {
	var wasPresent map[E]bool // elements that are already visible in the set: a new variant of one is not reported
	if s.entries.nonCanonical != nil || delta.inner().entryMap().nonCanonical != nil {
		wasPresent = map[E]bool{}
		for e := range delta.inner().entryMap().all {
			wasPresent[e.v] = s.Contains(e.v)
		}
	}

	novelty = s.Join(delta)
	if newEntries := novelty.inner().entryMap(); added != nil {
		for e := range newEntries.all {
			if newEntries.isFirstVariant(e) && !wasPresent[e.v] {
				added(e.v)
			}
		}
	}

	return novelty
}

// JoinTrace is like Join, but also calls added for each new key and value, and then removed for each old one. The calls come in
// unspecified order, after the map has joined the delta. A value that is overwritten counts as removed. A value that is written
// again is reported as both removed and added. The functions may be nil. They may read the map, but not change it. JoinTrace
// costs the same as Join.
func (m *RegisterMap[K, V]) JoinTrace(delta *RegisterMap[K, V], added, removed func(K, V)) (novelty *RegisterMap[K, V]) {
	type oldEntry struct {
		k K
		v V
	}

	var before []oldEntry // the old values of the keys that the delta writes
	if removed != nil && m != delta && !m.IsEmpty() {
		for k := range delta.entryMap().all {
			if v, live := m.Get(k.v); live && delta.entries.isFirstVariant(k) {
				before = append(before, oldEntry{k.v, v})
			}
		}
	}

	novelty = m.Join(delta)
	if added != nil {
		for k := range novelty.entryMap().all {
			if v, live := m.Get(k.v); live && novelty.entries.isFirstVariant(k) {
				added(k.v, v)
			}
		}
	}

	for _, w := range before {
		if _, _, isWritten := novelty.entryMap().first(w.k); isWritten {
			removed(w.k, w.v)
		}
	}

	return novelty
}

// JoinTrace is like Join, but first reports each key whose value is about to change, once and in unspecified order, before
// anything changes. touched may be nil. It may read the map, but not change it. JoinTrace costs as much as Join, and a comparison
// of each value of the delta.
func (m *GMap[K, L]) JoinTrace(delta *GMap[K, L], touched func(K)) (novelty *GMap[K, L]) {
	if touched != nil && m != delta {
		for k := range delta.entryMap().all {
			if !delta.entries.isFirstVariant(k) {
				continue
			}

			for variant, deltaValue := range delta.entries.variants(k.v) {
				if value, ok := m.entryMap().get(variant); !ok || !deltaValue.LessOrEqual(value) {
					touched(k.v)
					break
				}
			}
		}
	}

	return m.Join(delta)
}
