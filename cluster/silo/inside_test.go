package silo

import "reflect"

// Zoned reports whether builds without zones would refuse the store.
func (m *Memory) Zoned() bool { return m.store.Zoned() }

// fieldOf follows a path of fields from a pointer to a component.
func fieldOf(part any, path ...string) reflect.Value {
	v := reflect.ValueOf(part).Elem()
	for _, name := range path {
		v = v.FieldByName(name)
	}
	return v
}

// inside points to a private field of a component. A few tests of whole silos hold a lock or set a value that no component should
// offer.
func inside[T any](part any, path ...string) *T {
	v := fieldOf(part, path...)
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Interface().(*T)
}
