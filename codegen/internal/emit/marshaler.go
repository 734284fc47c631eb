package emit

import "github.com/martinelli-go/martinelli/codegen/internal/check"

// This file prints the wire.Marshaler of each type that is encoded by its own MarshalText or MarshalBinary method. Encoders treat
// its text like a string, and its binary form like a byte slice.

// marshaler returns the name of the variable that holds the wire.Marshaler of t, and records that it is needed.
func (e *emitter) marshaler(t *check.Type) string {
	e.needFunctions(t)
	return e.declare("marshaler" + t.Name)
}

// writeMarshalerFunctions writes the wire.Marshaler variable of t, and the functions for a value of t that is encoded as a whole
// message.
func (e *emitter) writeMarshalerFunctions(t *check.Type) {
	methodSuffix := "Text"
	if t.Class == check.Binary {
		methodSuffix = "Binary"
	}

	e.p("var %s = %s.Marshaler[%s]{Marshal: (*%[3]s).Marshal%[4]s, Unmarshal: (*%[3]s).Unmarshal%[4]s}\n", e.marshaler(t), e.wire(), e.typ(t.Go), methodSuffix)
	e.writeValueFunctions(t)
}
