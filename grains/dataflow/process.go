package dataflow

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type place = wire.AtPlace

// Turn is the Place where one run of a process reads and writes. If something that was read there changes, the process runs
// again. What was assigned there is recorded, so that the next run writes only the difference. A Turn is valid until its run
// ends. It is not a grains.Caller: a process cannot call grains or begin transactions.
//
// The Assign method of a set remembers the elements that it has removed until no replica of the set has them. Until then, it
// removes such an element again if another writer adds it.
type Turn struct {
	place
	engine wire.Engine
	key    string // the text of the key that the run is for
}

// Rule is the declaration of a process. The code generator, grainc, lists it among the kinds of its package.
type Rule struct {
	name string
	kind wire.ProcessKind
	move *move // nil unless Move or MoveEach has declared it
}

// Kind returns the process's kind, for generated code.
func (r Rule) Kind() wire.Kind { return wire.NewProcess(r.name, r.kind) }

// Option changes a default of a process.
type Option func(*wire.ProcessKind)

// Round sets the shortest time between two rounds. Changes of views start runs in rounds, and all runs of a round get
// the same value of [Shared]. The default is one second.
func Round(d time.Duration) Option { return func(k *wire.ProcessKind) { k.Round = d } }

// ForEach declares a process that runs for each key of a family, on the silo that the key hashes to. It runs when the key's
// variable changes, and when anything else changes that its last run has read. A run that returns an error is retried with
// increasing backoff. Runs for one key do not overlap on a silo. While the key moves, the former silo may still be in a run, but
// replicas refuse its writes. Runs must be idempotent.
func ForEach[K comparable, H any](name string, family variable.Family[K, H], f func(ctx context.Context, t *Turn, k K) error, options ...Option) Rule {
	return newRule(name, family.Name, options, func(ctx context.Context, t *Turn, key string) error {
		k, err := family.ParseKey(key)
		if err != nil {
			return fmt.Errorf("process %s, key %q of %s: %w", name, key, family.Name, err)
		}
		return f(ctx, t, k)
	})
}

// Process declares a process that runs on one silo, and again whenever something that it has read changes.
func Process(name string, f func(ctx context.Context, t *Turn) error, options ...Option) Rule {
	return newRule(name, "", options, func(ctx context.Context, t *Turn, _ string) error { return f(ctx, t) })
}

func newRule(name, family string, options []Option, run func(context.Context, *Turn, string) error) Rule {
	k := wire.ProcessKind{Of: family, Round: time.Second, Run: func(ctx context.Context, e wire.Engine, key string) error {
		return run(ctx, &Turn{wire.NewPlace(e), e, key}, key)
	}}
	for _, o := range options {
		o(&k)
	}

	return Rule{name: name, kind: k}
}

// Shared returns a value that f computes from views. f runs once per round on each silo, and all runs of the process
// there share the value, so they must not change it. The name identifies the value within the process, and always
// stands for the same T. f may read only views: everything else on its Turn returns an error. Shared returns the
// error of f.
func Shared[T any](ctx context.Context, t *Turn, name string, f func(ctx context.Context, t *Turn) (T, error)) (T, error) {
	var none T
	v, err := t.engine.(wire.Sharer).Shared(ctx, name, func(ctx context.Context, e wire.Engine) (any, error) {
		return f(ctx, &Turn{place: wire.NewPlace(e), engine: e})
	})
	if err != nil {
		return none, err
	}

	typed, ok := v.(T)
	if !ok {
		return none, fmt.Errorf("shared value %q is a %T and a %T: give one of them another name", name, v, none)
	}

	return typed, nil
}
