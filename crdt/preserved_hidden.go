package crdt

// The hides methods implement Hides for each type. A value is hidden if this build cannot decode its bytes; see preserved.go.

// Hides reports whether a set, a register, a list or a map holds an element, a key or a value that this build cannot decode, and
// that readers therefore do not see. Another build has written it, with a wider integer for example. The values of an ORMap, and
// all other types, are not inspected. It costs O(n).
func Hides[L any](state L) bool {
	s, ok := any(state).(interface{ hides() bool })
	return ok && s.hides()
}

func (s *Set[E]) hides() bool {
	for _, e := range s.allPreserved {
		if e.raw.hides() {
			return true
		}
	}

	return false
}

func (s *RWSet[E]) hides() bool    { return s.inner().hides() }
func (m *ORMap[K, S]) hides() bool { return m.keys().hides() }
func (r *Register[V]) hides() bool { return r != nil && r.value.raw.hides() }

func (s *GSet[E]) hides() bool {
	for e := range s.inner().entryMap().all {
		if e.raw.hides() {
			return true
		}
	}

	return false
}

func (m *RegisterMap[K, V]) hides() bool {
	for k, e := range m.entryMap().all {
		if k.raw.hides() || e.value.raw.hides() {
			return true
		}
	}

	return false
}
