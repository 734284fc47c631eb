package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Value is a string that travels with a call in addition to its arguments, and with every further call that is made
// with the context that the method was given. Examples are the tenant of a request, its language, and its id in logs.
//
//	var Tenant = grains.NewValue[TenantID]("wine.tenant")
//
//	ctx = Tenant.With(ctx, "acme")          // where the request comes in
//	tenant := Tenant.Of(ctx)                // in any grain that it leads to
//
// Values travel with one-way calls and with iterators too. They prove nothing: the caller chooses them. A call carries
// at most 32 values, and 8 KiB of values and names together. Calls without values pay nothing.
type Value[T ~string] struct{ name string }

// NewValue returns the value with that name. The name travels with the value: it must be the same on all nodes, and
// no other value may have it. Begin it with the name of your package. Two values with one name are the same value,
// whatever their types: one reads what was given to the other, and nothing detects that. NewValue panics if the name
// is empty.
func NewValue[T ~string](name string) Value[T] {
	if name == "" {
		panic(`grains: NewValue(""): give the value a name, such as "wine.tenant"`)
	}
	return Value[T]{name}
}

// With returns a context whose calls carry v. If the values are too many or too large together, these calls fail with
// an error that is both a *[ValuesError] and an [ErrNotExecuted].
func (k Value[T]) With(ctx context.Context, v T) context.Context {
	return wire.WithValue(ctx, k.name, string(v))
}

// Of returns the value that ctx carries, or "" if there is none.
func (k Value[T]) Of(ctx context.Context) T {
	text, _ := wire.ValueOf(ctx, k.name)
	return T(text)
}

// ValuesError reports that the values of a call are too many, or too large together. Its fields are:
//   - [wire.ValuesError.Name] is the name of the value that exceeded the limit.
//   - [wire.ValuesError.Count] is the number of values, including that one.
//   - [wire.ValuesError.Bytes] is the total size of these values and their names.
//
// [wire.ValuesError.Error] returns the message.
type ValuesError = wire.ValuesError
