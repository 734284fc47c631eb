package wire

import (
	"context"
	"fmt"
)

// Silos of different builds may compute a view differently, as during a rolling upgrade. So a reader names the Build that it
// was compiled with, and gets only a view that the same code has computed.

// Build identifies the code of a view, and of everything that the view is computed from, by two hashes. An unknown hash is 0.
type Build struct {
	// Fingerprint is a hash of the source code as it is written. All generated code has it.
	Fingerprint uint64
	// Code is a hash of what the source code does, so renaming things does not change it. Older generated code has none.
	Code uint64
}

// Serves reports whether the view that b computes may be given to a reader of the build want.
func (b Build) Serves(want Build) bool {
	if b.Code != 0 && want.Code != 0 {
		return b.Code == want.Code
	}
	return b.Fingerprint == want.Fingerprint || b.Fingerprint == 0 || want.Fingerprint == 0
}

// WithCode sets the hash [Build.Code] of an operator or a variable, and returns k. It is for generated code.
func (k Kind) WithCode(code uint64) Kind {
	if n := k.Node(); n != nil {
		n.Bound = n.Bound.WithCode(code)
	}
	return k
}

// BuildError is the error of reading a view that no silo computes with the reader's code. It is an ErrIncompatible.
type BuildError struct {
	View string // its name as declared
}

func (e *BuildError) Error() string {
	return fmt.Sprintf("no silo computes view %s as this program's build does. Upgrade this program, or start a silo with its build", e.View)
}

// Unwrap returns ErrIncompatible.
func (e *BuildError) Unwrap() error { return ErrIncompatible }

// Operator returns the error as an OperatorError, because readers of older releases ignore any other error of a view.
func (e *BuildError) Operator() *OperatorError {
	return &OperatorError{Operator: e.View, Place: "another build", Panic: e.Error()}
}

type buildKey struct{}

// WithBuild returns a context in which a silo's Engine.Follow returns the view as the build b computes it, which may differ from
// the silo's own build. The silo's local copy of that view holds the encodings of the elements, as strings, and lasts until ctx
// ends.
func WithBuild(ctx context.Context, b Build) context.Context {
	return context.WithValue(ctx, buildKey{}, b)
}

// BuildOf returns the build that ctx asks for, if any.
func BuildOf(ctx context.Context) (Build, bool) {
	b, ok := ctx.Value(buildKey{}).(Build)
	return b, ok
}
