package check

import (
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file handles types that encode themselves, such as big.Int, netip.Addr and decimals. Their methods are used only if the
// type cannot be encoded otherwise. So adding such methods to a type never changes what is stored.

// Marshaled reports whether values are encoded by the methods of their type.
func (c Class) Marshaled() bool { return c == Text || c == Binary }

// fillDeclared is like fillUnderlying, for a named type. If fillUnderlying rejects the type, the type's own marshaling methods
// encode it.
func (ts *Types) fillDeclared(typ *Type, n *types.Named) *encodingError {
	countBefore := len(ts.All)
	encErr := ts.fillUnderlying(typ)

	class := marshalerOf(n)
	if encErr == nil || class == 0 || strings.Contains(encErr.text, "invalid type") {
		return encErr
	}
	if _, isFloat := load.Is(n, "math/big", "Float"); isFloat {
		return encodingErrorf("the text of a big.Float lacks its precision, so it would arrive as another number: use a big.Rat or a decimal type")
	}

	// The parts that were accepted before the error are not encoded after all.
	for _, part := range ts.All[countBefore:] {
		ts.known.Delete(part.Go)
		delete(ts.names, part.Name)
	}
	ts.All = ts.All[:countBefore]

	*typ = Type{Go: n, Class: class, Mutable: true, Pos: typ.Pos, Was: ts.formerName(typ.Pos)}

	return nil
}

// marshalerOf returns Text or Binary if t declares that pair of methods, and otherwise 0. Text comes first, because people and
// other languages can read it. Promoted methods do not count: they would leave out the other fields of the embedding struct.
func marshalerOf(t types.Type) Class {
	n, ok := types.Unalias(t).(*types.Named)
	if !ok {
		return 0
	}

	hasMethod := map[string]bool{}
	for method := range n.Methods() {
		hasMethod[method.Name()] = isMarshalMethod(method)
	}

	switch {
	case hasMethod["MarshalText"] && hasMethod["UnmarshalText"]:
		return Text
	case hasMethod["MarshalBinary"] && hasMethod["UnmarshalBinary"]:
		return Binary
	}

	return 0
}

// isMarshalMethod reports whether a method has the signature that package encoding gives its name.
func isMarshalMethod(method *types.Func) bool {
	s := method.Signature()
	params, results := s.Params(), s.Results()
	if !hasFixedSignature(s) || results.Len() == 0 || !isError(results.At(results.Len()-1).Type()) {
		return false
	}

	if strings.HasPrefix(method.Name(), "Marshal") {
		return params.Len() == 0 && results.Len() == 2 && isBytes(results.At(0).Type())
	}

	_, changesReceiver := s.Recv().Type().(*types.Pointer)
	return changesReceiver && params.Len() == 1 && results.Len() == 1 && isBytes(params.At(0).Type())
}

// marshaledPart returns the first type in t that encodes itself, or nil.
func (t *Type) marshaledPart() *Type {
	seen := map[*Type]bool{}
	for queue := []*Type{t}; len(queue) > 0; queue = queue[1:] {
		part := queue[0]
		if part.Class.Marshaled() {
			return part
		}

		if !seen[part] {
			seen[part] = true
			queue = append(queue, parts(part)...)
		}
	}

	return nil
}

const notComparedByEncoding = "which encodes itself, so equal values may have different encodings: use a string with its text, or an integer"

// checkReplicable returns t, unless t contains a type that encodes itself. In that case it reports an error and returns nil,
// because replicas compare values by their encodings, and queries would order a number by its text. t may be nil.
func (c *checker) checkReplicable(pos token.Pos, subject string, t *Type) *Type {
	if t == nil {
		return nil
	}

	if marshaled := t.marshaledPart(); marshaled != nil {
		c.report(pos, "%s holds a %s, %s", subject, c.typeString(marshaled.Go), notComparedByEncoding)
		return nil
	}

	return t
}
