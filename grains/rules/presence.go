package rules

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Show allows publishing values to a room of package presence, and removing one's own values. [Read] allows seeing the values of
// others.
func Show[K comparable, V any](room Declared[K, V], who Who[K], which ...Which[K, V]) Rule {
	name, _, _ := room.Declaration()
	r := keyedRule("Show", name, func(k wire.Kind) ([]action, error) {
		if k.Presence() == nil {
			return nil, errors.New("that is not a room of package presence")
		}
		return []action{"Show", "Hide"}, nil
	}, who, which...)

	r.items = func(ctx context.Context) (added, removed []any, err error) {
		if len(which) == 0 || wire.AskedOf(ctx).Method.Info().Name == "Hide" {
			return nil, nil, nil
		}
		return arguments[V](ctx)
	}

	return r
}
