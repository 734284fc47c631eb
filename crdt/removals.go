package crdt

// KeepsRemovals says whether a state of this type may read as empty, and still overrule a write that has not seen it. That is so
// for an [RWSet] or a [RegisterMap], for example, and it is assumed of every type outside this package. If it is false, a writer
// needs no copy of an emptied state: it may take that for new.
func KeepsRemovals[L any](state L) bool {
	s, ok := any(state).(interface{ likeNewIfEmpty() any })
	return !ok || s.likeNewIfEmpty() != any(state)
}

// likeNewIfEmpty marks the types for which KeepsRemovals is false. It returns its receiver, so that KeepsRemovals can tell
// these types from one that only embeds them.

func (s *Set[E]) likeNewIfEmpty() any         { return s }
func (m *ORMap[K, S]) likeNewIfEmpty() any    { return m }
func (f *EWFlag) likeNewIfEmpty() any         { return f }
func (r *MVRegister[V]) likeNewIfEmpty() any  { return r }
func (c *Counter) likeNewIfEmpty() any        { return c }
func (c *BoundedCounter) likeNewIfEmpty() any { return c }
