package wire

import "reflect"

// initialValue is the value of a state while nothing is stored. It has no methods, so that only the applications that use initial
// values compile code for them.
type initialValue[T any] struct {
	// value is never changed. The state gets copies.
	value T
	// wrap returns the codec of the state, given the generated one.
	wrap func(Codec[T]) Codec[T]
}

// NewSlot returns a field of transactional state with an initial value, which Bind preserves.
func NewSlot[T any](initial T) Slot[T] { return Slot[T]{initial: newInitialValue(initial)} }

// NewKeeper returns a field of durable state with an initial value, which Keep preserves.
func NewKeeper[T any](initial T) Keeper[T] { return Keeper[T]{initial: newInitialValue(initial)} }

func newInitialValue[T any](value T) *initialValue[T] {
	withMaps := func(v T) T {
		makeMaps(reflect.ValueOf(&v).Elem(), reflect.ValueOf(&value).Elem())
		return v
	}

	return &initialValue[T]{value: value, wrap: func(c Codec[T]) Codec[T] { return withPostprocess(c, withMaps) }}
}

// makeMaps replaces each nil map in v by an empty one, if the initial value has a map at that place. Codecs turn empty maps into
// nil, so a grain could otherwise write to its maps only until the state is first loaded or copied.
func makeMaps(v, initial reflect.Value) {
	switch v.Kind() {
	case reflect.Map:
		if v.IsNil() && !initial.IsNil() {
			v.Set(reflect.MakeMap(v.Type()))
		}

	case reflect.Pointer:
		if !v.IsNil() && !initial.IsNil() {
			makeMaps(v.Elem(), initial.Elem())
		}

	case reflect.Array:
		for i := range v.Len() {
			makeMaps(v.Index(i), initial.Index(i))
		}

	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanSet() {
				makeMaps(field, initial.Field(i))
			}
		}
	}
}

// withPostprocess returns a codec that applies postprocess to each value that c has decoded or copied. That value is not shared,
// so postprocess may modify it.
func withPostprocess[T any](c Codec[T], postprocess func(T) T) Codec[T] {
	wrapped := c
	wrapped.Clone = func(v T) T { return postprocess(c.Copy(v)) }
	wrapped.Decode = func(b []byte) (T, error) {
		v, err := c.Decode(b)
		if err != nil {
			return v, err
		}

		return postprocess(v), nil
	}

	return wrapped
}
