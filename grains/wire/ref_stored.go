package wire

// A reference in a grain's state has the same encoding as a reference in a call. Only a build that declares such a state decodes
// it, and earlier releases cannot generate that build, so it needs no cluster format.

// Binding returns the codec of a state that holds references. Calls through the references that it decodes or copies are made as
// the grain g. bind is the generated function for T: see RefType.
func Binding[T any](g *Grain, c Codec[T], bind func(Engine, T) T) Codec[T] {
	e := Of(g)
	return withPostprocess(c, func(v T) T { return bind(e, v) })
}

// DecodeOtherKind reads what AppendOtherKind wrote. It is for code that lacks the Go types.
func DecodeOtherKind(b []byte) (ID, error) {
	id, _, err := takeReference(b, "", nil)
	return id, err
}
