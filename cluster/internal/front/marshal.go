package front

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// marshal renders a state that has no JSON form, using the state's own MarshalJSON method.
func (v *variable) marshal(t *transcode.Type, object wire.Object) ([]byte, error) {
	state, ok := object.(interface{ Typed() any }).Typed().(interface{ MarshalJSON() ([]byte, error) })
	if !ok {
		return nil, Refuse(Unsupported, "variable %s has no JSON form. Give its type a method MarshalJSON", v.id.Kind())
	}
	if hasHiddenFields(t) { // The generated MarshalJSON would reveal the hidden fields.
		return nil, Refuse(Unsupported, `JSON cannot leave fields out of variable %s, which has a %s. Give that the tag json:"-" too, or call a grain`,
			v.id.Kind(), typeWithoutJSON(t))
	}

	json, err := state.MarshalJSON()
	return sanitizeJSON(json), err
}

// hasHiddenFields reports whether a lattice contains a struct of lattices that has a hidden field: one with the tag json:"-".
func hasHiddenFields(t *transcode.Type) bool {
	isOrHasHidden := func(f transcode.Field) bool { return f.Name == transcode.Hidden || hasHiddenFields(f.Type) }
	return t.Class == transcode.Lattice && (slices.ContainsFunc(t.Fields, isOrHasHidden) || slices.ContainsFunc(t.Of, hasHiddenFields))
}

// sanitizeJSON quotes the integers that JavaScript would round. It also drops line breaks, which would end a server-sent event.
func sanitizeJSON(json []byte) []byte {
	out := make([]byte, 0, len(json))
	for len(json) > 0 {
		token := json[:tokenSize(json)]
		json = json[len(token):]
		if isLargeInteger(token) {
			out = transcode.AppendText(out, string(token))
		} else {
			out = append(out, token...)
		}
	}

	return slices.DeleteFunc(out, func(b byte) bool { return b == '\n' || b == '\r' })
}

const digits = "0123456789"

// tokenSize returns the length of the string or number at the beginning of json, or else 1.
func tokenSize(json []byte) int {
	if json[0] != '"' {
		return max(1, len(json)-len(bytes.TrimLeft(json, digits+"+-.eE")))
	}

	for at := 1; at < len(json); at++ {
		switch json[at] {
		case '\\':
			at++
		case '"':
			return at + 1
		}
	}

	return len(json)
}

func isLargeInteger(token []byte) bool {
	magnitude := bytes.TrimPrefix(token, []byte("-"))
	if len(magnitude) == 0 || len(bytes.TrimLeft(magnitude, digits)) > 0 {
		return false
	}

	_, err := strconv.ParseUint(string(magnitude), 10, 53)
	return err != nil
}
