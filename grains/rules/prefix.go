package rules

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Prefix allows a device to hold an edge.Prefix of a family. The request's Key is the prefix, which is not empty. The device
// learns only of the keys that [Read] allows. [List] allows every prefix.
//
// The device chooses its prefix, so who must demand the separator itself. The range needs a rule of its own, because Read alone
// would give away keys that nobody could guess.
func Prefix[K comparable, H any](f variable.Family[K, H], who Who[string]) Rule {
	return keyed[string, any]("Prefix", f.Name, always(ranges), who)
}

// Under is [Prefix] for an edge.Under. The request's Key is the first field of the family's keys.
func Under[K, F comparable, H any](f variable.Family[K, H], who Who[F]) Rule {
	firsts, err := wire.KeyCodecFor[struct{ First F }]()
	if k := reflect.TypeOf((*K)(nil)).Elem(); k.Kind() != reflect.Struct || k.NumField() < 2 || k.Field(0).Type != reflect.TypeOf((*F)(nil)).Elem() {
		err = fmt.Errorf("its keys are no structs that have a %v and further fields. Use Prefix", reflect.TypeOf((*F)(nil)).Elem())
	}

	actions := func(wire.Kind) ([]action, error) { return []action{ranges}, err }
	return newRule[F, any]("Under", f.Name, actions, who, nil, func(_ context.Context, prefix string) (F, bool) {
		key, err := firsts.Parse(strings.TrimSuffix(prefix, ","))
		return key.First, err == nil && firsts.Text(key)+"," == prefix
	})
}
