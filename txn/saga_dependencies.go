package txn

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file injects dependencies, such as an HTTP client, into sagas. The application passes the values as arguments to the
// generated function Grains, and steps get them by type with Dependency.

// Provided is the value of a [Dependency], for generated code.
type Provided struct{ key, value any }

// Provide wraps a value as the dependency of the type D. It is for generated code.
func Provide[D any](value D) Provided {
	var key *D
	return Provided{key, value}
}

// WithDependencies makes the values available to the steps of all sagas in kinds, and returns kinds. It is for generated code,
// which calls it before the kinds are registered with any silo or client.
func WithDependencies(kinds []grains.Kind, values ...Provided) []grains.Kind {
	byType := map[any]any{}
	for _, v := range values {
		byType[v.key] = v.value
	}

	for _, k := range kinds {
		if p := programOf(k); p != nil {
			p.dependencies = byType
		}
	}

	return kinds
}

// dependenciesKey is the context key of sagaProgram.dependencies.
type dependenciesKey struct{}

// dependenciesOf returns the values that this silo has for the saga whose action ctx serves. They cannot be sent with a call, so
// a grain that the action has called finds them through the saga's name.
func dependenciesOf(ctx context.Context) map[any]any {
	if all, ok := ctx.Value(dependenciesKey{}).(map[any]any); ok {
		return all
	}

	silo, ok := ctx.Value(wire.WaiterKey{}).(wire.Engine)
	if !ok {
		return nil
	}

	kind, _ := silo.Hosted(SagaPrefix + TryOf(ctx).Saga)
	program := programOf(kind)
	if program == nil {
		return nil
	}

	return program.dependencies
}

// dependencyOf returns the dependency whose type is identified by key, a nil pointer to that type.
func dependencyOf(ctx context.Context, key any) any {
	value, ok := dependenciesOf(ctx)[key]
	if !ok {
		panic(fmt.Sprintf("txn.Dependency has no value of the type %s. Call it in the saga's package with the context of a step, run go generate, "+
			"and give the silo the Grains of that package", fmt.Sprintf("%T", key)[1:]))
	}

	return value
}
