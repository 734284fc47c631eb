package query

import "reflect"

// Field is a field of type T in rows of type E. Create it with [FieldOf].
type Field[E, T any] struct{ path string } // in JSON

// FieldOf returns the field whose address pick returns. The field may lie in nested structs, also behind pointers, or be the row
// itself. FieldOf calls pick once, and panics if the result is not such a field. So declare fields as package-level variables.
func FieldOf[E, T any](pick func(row *E) *T) Field[E, T] {
	row := new(E)
	return Field[E, T]{pathOf(reflect.ValueOf(row).Elem(), func() reflect.Value { return reflect.ValueOf(pick(row)) })}
}

func condition(field, operator, json string) string {
	return object(member("field", field), member(operator, json))
}

func (f Field[E, T]) compare(operator string, v T) Condition[E] {
	return Condition[E]{condition(f.path, operator, literal(reflect.ValueOf(&v).Elem()))}
}

// Eq matches the rows whose field equals v.
func (f Field[E, T]) Eq(v T) Condition[E] { return f.compare("eq", v) }

// Ne matches the rows whose field does not equal v.
func (f Field[E, T]) Ne(v T) Condition[E] { return f.compare("ne", v) }

// Lt matches the rows whose field is less than v.
func (f Field[E, T]) Lt(v T) Condition[E] { return f.compare("lt", v) }

// Le matches the rows whose field is at most v.
func (f Field[E, T]) Le(v T) Condition[E] { return f.compare("le", v) }

// Gt matches the rows whose field is greater than v.
func (f Field[E, T]) Gt(v T) Condition[E] { return f.compare("gt", v) }

// Ge matches the rows whose field is at least v.
func (f Field[E, T]) Ge(v T) Condition[E] { return f.compare("ge", v) }

// In matches the rows whose field equals one of the values.
func (f Field[E, T]) In(values ...T) Condition[E] {
	return Condition[E]{condition(f.path, "in", literals(reflect.ValueOf(values)))}
}

// Asc orders by the field, smallest first.
func (f Field[E, T]) Asc() Order[E] { return Order[E]{object(member("field", f.path))} }

// Desc orders by the field, greatest first.
func (f Field[E, T]) Desc() Order[E] { return Order[E]{condition(f.path, "descending", "true")} }

// Contains matches the rows whose slice has an element that equals v.
func Contains[E any, S ~[]T, T any](f Field[E, S], v T) Condition[E] {
	return Field[E, T](f).compare("contains", v)
}

// HasKey matches the rows whose Go map has a key.
func HasKey[E any, M ~map[K]V, K comparable, V any](f Field[E, M], key K) Condition[E] {
	return Field[E, K](f).compare("contains", key)
}

// AnyField is a [Field] of any type in rows of type E.
type AnyField[E any] interface{ pathIn(*E) string }

func (f Field[E, T]) pathIn(*E) string { return f.path }

// Words matches the rows in which each word of the search begins a word of one of the fields, whatever their case and accents.
// So "cafe ro" finds "Café in Rome".
//
// Chinese, Japanese, Thai, Lao, Khmer and Burmese are written without spaces, so in these scripts a match can start at any
// letter. The Arabic, Persian and Urdu forms of a letter match each other.
//
// Emoji are words too. Other symbols, such as € and +, count only in a search that has nothing else. All rows match a search
// that is empty, or has only spaces and punctuation.
//
// Each field is a string, a pointer to one, or a slice of strings. A source refuses any other field with [ErrInvalid].
func Words[E any](search string, field AnyField[E], more ...AnyField[E]) Condition[E] {
	paths := []string{field.pathIn(nil)}
	for _, f := range more {
		paths = append(paths, f.pathIn(nil))
	}
	return Condition[E]{condition(array(paths), "words", quoted(search))}
}
