package crdt

// The hasUndecodable methods implement Hides for each type. rawbytes.go describes how a state stores undecodable values.

// Hides reports whether a set, a register, a list or a map holds an element, a key or a value that this build cannot decode, and
// that readers therefore do not see. Another build has written it, with a wider integer for example. The values of an ORMap, and
// all other types, are not inspected. It costs O(n).
func Hides[L any](state L) bool {
	s, ok := any(state).(interface{ hasUndecodable() bool })
	return ok && s.hasUndecodable()
}

func (s *Set[E]) hasUndecodable() bool {
	for _, e := range s.allWithRaw {
		if e.raw.isUndecodable() {
			return true
		}
	}

	return false
}

func (s *RWSet[E]) hasUndecodable() bool    { return s.inner().hasUndecodable() }
func (m *ORMap[K, S]) hasUndecodable() bool { return m.keys().hasUndecodable() }
func (r *Register[V]) hasUndecodable() bool { return r != nil && r.value.raw.isUndecodable() }

func (s *GSet[E]) hasUndecodable() bool {
	for e := range s.inner().entryMap().all {
		if e.raw.isUndecodable() {
			return true
		}
	}

	return false
}

func (m *RegisterMap[K, V]) hasUndecodable() bool {
	for k, e := range m.entryMap().all {
		if k.raw.isUndecodable() || e.value.raw.isUndecodable() {
			return true
		}
	}

	return false
}
