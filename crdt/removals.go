package crdt

// KeepsRemovals reports whether a state of this type may read as empty, and still override a write that has not seen it. This is
// the case for an [RWSet] or a [RegisterMap], for example, and it is assumed for every type outside this package. If the result
// is false, a writer needs no copy of a state that was emptied: it may treat the state as new.
func KeepsRemovals[L any](state L) bool {
	s, ok := any(state).(interface{ likeNewIfEmpty() any })
	return !ok || s.likeNewIfEmpty() != any(state)
}

// likeNewIfEmpty marks the types for which KeepsRemovals is false. It returns its receiver, so that KeepsRemovals can distinguish
// these types from a type that only embeds them.

func (s *Set[E]) likeNewIfEmpty() any         { return s }
func (m *ORMap[K, S]) likeNewIfEmpty() any    { return m }
func (f *EWFlag) likeNewIfEmpty() any         { return f }
func (r *MVRegister[V]) likeNewIfEmpty() any  { return r }
func (c *Counter) likeNewIfEmpty() any        { return c }
func (c *BoundedCounter) likeNewIfEmpty() any { return c }
