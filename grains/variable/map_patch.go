package variable

import (
	"context"
	"errors"
	"fmt"
	"reflect"
)

// Field is a field of type T in the records of type V, which are the values of a [Map] with [MergeFields]. It is for
// [MapHandle.Patch].
type Field[V, T any] struct {
	name string
	pick func(*V) *T
}

// FieldOf names a field of a record. pick must return the address of that field, and do nothing else:
//
//	var Done = variable.FieldOf(func(t *Task) *bool { return &t.Done })
//
// FieldOf panics unless the field belongs to V itself. A nested or embedded struct merges as one field, so name it as a whole.
func FieldOf[V, T any](pick func(record *V) *T) Field[V, T] {
	record := new(V)
	name := fieldName(reflect.ValueOf(record).Elem(), reflect.ValueOf(pick(record)))
	return Field[V, T]{name, pick}
}

// fieldName returns the name of the field of record that pointer points to.
func fieldName(record, pointer reflect.Value) string {
	if record.Kind() == reflect.Struct {
		for i := range record.NumField() {
			// A nested struct and its first field have the same address, but not the same type.
			address := record.Field(i).Addr()
			if address.Type() == pointer.Type() && address.UnsafePointer() == pointer.UnsafePointer() {
				return record.Type().Field(i).Name
			}
		}
	}

	panic(fmt.Sprintf("variable.FieldOf: the function must return the address of a field of %s itself, such as &record.Title. "+
		"Name a nested struct as a whole", record.Type()))
}

// To returns the assignment of a value to the field.
func (f Field[V, T]) To(value T) Assignment[V] {
	return Assignment[V]{f.name, func(record *V) { *f.pick(record) = value }}
}

// Assignment is a new value for one field of a record. [Field.To] creates one.
type Assignment[V any] struct {
	field string
	apply func(*V)
}

var errNoField = errors.New("an assignment names no field: make it with variable.FieldOf")

// Patch writes the given fields of the record of k, and leaves the others alone:
//
//	err := Tasks.On(p).Patch(ctx, id, Done.To(true), Title.To("Buy wine"))
//
// Unlike [MapHandle.Update], it writes each field even if the nearest replica shows that value already. So of two patches of
// one field, the one with the later timestamp wins, and in transactions the one that commits later. Zero values are written like
// any other. If a field is given twice, its last value counts.
//
// Patch requires [MergeFields]. It reads the id of the record (crdt.RecordID), but not its value, and returns [ErrNoRecord] if k
// has none. Outside a transaction, that read may miss a recent Set, unless both use a [Session], or levels that add up to more
// than the number of replicas (see [Level]). The patch then fails with ErrNoRecord, or goes to the replaced record and has no
// effect.
//
// Everything else is as for Update: where it works, how it merges, and how devices handle a refusal. Rules and hooks see all given
// fields as changed, so rules.Update must allow each of them.
func (h *MapHandle[K, V]) Patch(ctx context.Context, k K, fields ...Assignment[V]) error {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return err
	}

	var v V
	names := make([]string, len(fields))
	for i, f := range fields {
		if f.field == "" {
			return errNoField
		}
		f.apply(&v)
		names[i] = f.field
	}

	return l.patch(ctx, h.base, encode(codec.key, k), encode(codec.value, v), names)
}
