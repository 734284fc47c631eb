package transcode

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A variable keeps each value in the version of its type that the writer's build had. Only the application's codec can migrate
// the value to another version, and only that codec refuses a NaN. This file lets a Type call that codec. An unversioned encoding
// is the encoding of one version, without the layer, the wrapper that records the version (migrate.go of package wire).

// Through takes the type of a variable, and returns a type that passes the variable's values through the application's codec
// (values.Recode), in both directions. The type of those values is the last element of t.Of. The argument may be nil.
func (t *Type) Through(values *wire.VariableValues) *Type {
	if values == nil || !values.Floats && t.version <= 1 {
		return t
	}
	return t.withValues(func(value *Type) { value.recode = values.Recode })
}

// withValues returns a copy of a variable's type, with change applied to the type of its values.
func (t *Type) withValues(change func(*Type)) *Type {
	variable, value := *t, *t.Of[len(t.Of)-1]
	change(&value)
	variable.Of = append(slices.Clone(t.Of[:len(t.Of)-1]), &value)
	return &variable
}

// Present returns the unversioned encoding of a stored value in the type's current version. It returns an error for a value of an
// earlier version, unless the type comes from [Type.Through].
func (t *Type) Present(stored []byte) (unversioned []byte, err error) {
	if t.recode != nil {
		stored, err = t.recode(stored)
		if err != nil {
			return nil, &Error{Reason: "cannot decode: " + err.Error(), Cause: err}
		}
	}

	if t.version <= 1 {
		return stored, nil
	}

	unversioned, err = t.layer().Decode(stored)
	if err != nil {
		return nil, decodeError(err.Error())
	}

	return unversioned, nil
}

// IsEarlier reports whether a stored value has only earlier versions than the type, so that reading it runs a migration.
func (t *Type) IsEarlier(stored []byte) bool {
	return t.version > 1 && wire.VersionOf(wire.UpTo(stored, t.version)) < t.version
}

// Stored is the inverse of Present: it turns an unversioned encoding into the form in which the value is stored.
func (t *Type) Stored(unversioned []byte) ([]byte, error) {
	switch {
	case t.recode != nil && t.version > 1:
		return t.recode(wire.Layered(t.version, unversioned))
	case t.recode != nil:
		return t.recode(unversioned)
	case t.version > 1:
		return t.layer().Append(nil, unversioned), nil
	}

	return unversioned, nil
}

// layer returns the codec that puts an encoding into the layer of the type's version.
func (t *Type) layer() wire.Codec[[]byte] {
	return wire.Since(t.version, wire.Codec[[]byte]{
		Append: func(b, v []byte) []byte { return append(b, v...) },
		Decode: func(b []byte) ([]byte, error) { return b, nil },
	})
}
