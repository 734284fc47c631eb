package crdt

// The hides methods answer for Hides. A value is hidden if this build cannot decode its bytes; see kept.go.

// Hides says whether a set, a register, a list or a map holds an element, a key or a value that this build cannot decode, and so does
// not show. Another build has written it, with a wider integer for example. The values of an ORMap, and all other types, are
// not looked at. It costs O(n).
func Hides[L any](state L) bool {
	s, ok := any(state).(interface{ hides() bool })
	return ok && s.hides()
}

func (s *Set[E]) hides() bool {
	for _, e := range s.allKept {
		if e.as.hides() {
			return true
		}
	}

	return false
}

func (s *RWSet[E]) hides() bool    { return s.marks().hides() }
func (m *ORMap[K, S]) hides() bool { return m.keys().hides() }
func (r *Register[V]) hides() bool { return r != nil && r.value.as.hides() }

func (s *GSet[E]) hides() bool {
	for e := range s.inner().list().all {
		if e.as.hides() {
			return true
		}
	}

	return false
}

func (m *RegisterMap[K, V]) hides() bool {
	for k, e := range m.list().all {
		if k.as.hides() || e.value.as.hides() {
			return true
		}
	}

	return false
}
