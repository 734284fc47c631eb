package wire

import (
	"context"
	"fmt"
)

// A value of a recursive type may contain itself, and encoding or cloning it would never end. Generated encoders and cloners
// return no errors, so they call Nest, which panics beyond maxDepth. The other functions here recover that panic on the path
// of a call, and return it as an error.

// NestedTooDeep means that a value cannot be encoded or copied, because it is nested more than 1,000 levels deep. Usually the
// value contains itself. It is an [ErrTooLarge].
type NestedTooDeep struct {
	Type string // the type of the part in which the limit was exceeded
}

func (e *NestedTooDeep) Error() string {
	return fmt.Sprintf("a value of type %s is nested more than %d deep: does it contain itself?", e.Type, maxDepth)
}

// Is makes a NestedTooDeep match ErrTooLarge.
func (e *NestedTooDeep) Is(target error) bool { return target == ErrTooLarge }

// Nest is called by the encoders and copiers of a recursive type, which return no errors. It panics with a
// *NestedTooDeep, which calls return as an error.
func Nest(depth int, typ string) {
	if depth > maxDepth {
		panic(&NestedTooDeep{typ})
	}
}

// recoverEncodingPanic must be deferred. It recovers from a panic with a *NestedTooDeep or a *MarshalFailure, and stores that
// error in err. Other panics continue.
func recoverEncodingPanic(err *error) {
	switch p := recover().(type) {
	case nil:
	case *NestedTooDeep:
		*err = p
	case *MarshalFailure:
		*err = p
	default:
		panic(p)
	}
}

// unsendableError is the error of a call whose arguments could not be copied for a grain in this process.
type unsendableError struct{ error }

// callCheckingDepth calls e.Call. If the arguments are nested too deeply to be encoded or cloned, it returns an ErrNotExecuted.
func callCheckingDepth(ctx context.Context, e Engine, to ID, inv Invocation) error {
	var encodeErr error
	err := func() (err error) {
		defer recoverEncodingPanic(&encodeErr)
		return e.Call(ctx, to, inv)
	}()

	if unsendable, ok := err.(*unsendableError); ok {
		encodeErr = unsendable.error
	}

	if encodeErr != nil {
		return notSent(to, inv.Method().Info().Name, encodeErr)
	}

	return err
}

func notSent(to ID, method string, err error) error {
	return &CallError{To: to, Method: method, Cause: fmt.Errorf("%w: %w", err, ErrNotExecuted)}
}

// encode is c.Append for a value that may contain itself.
func encode[T any](c Codec[T], b []byte, v T) (_ []byte, err error) {
	defer recoverEncodingPanic(&err)
	return c.Append(b, v), nil
}

// duplicate is c.Copy for a value that may contain itself.
func duplicate[T any](c Codec[T], v T) (_ T, err error) {
	if c.Clone == nil {
		return v, nil
	}
	defer recoverEncodingPanic(&err)
	return c.Clone(v), nil
}
