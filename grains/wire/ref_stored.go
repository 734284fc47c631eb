package wire

// This file supports grain references that are stored in a grain's state. They have the same encoding as references in a call.
// Only a build that declares such a state decodes it, and the grainc of earlier releases cannot generate such a build. So the
// feature needs no new format, the numbered version of what silos store and send (docs/formats.md).

// Binding returns the codec of a state that holds references. Calls through the references that it decodes or copies are made on
// behalf of the grain g. bind is the generated function that gives each reference in a T an engine: see RefType.
func Binding[T any](g *Grain, c Codec[T], bind func(Engine, T) T) Codec[T] {
	e := Of(g)
	return withPostprocess(c, func(v T) T { return bind(e, v) })
}

// DecodeOtherKind decodes a reference that carries the kind of its grain, as AppendOtherKind writes it. It is for code that lacks
// the Go types.
func DecodeOtherKind(b []byte) (ID, error) {
	id, _, err := consumeReference(b, "", nil)
	return id, err
}
