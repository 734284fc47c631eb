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
// The device chooses its prefix, so the who function must itself check that the prefix ends with the separator that your keys
// use. The range of keys with the prefix needs a rule of its own, because Read alone would reveal keys that nobody could guess.
func Prefix[K comparable, H any](f variable.Family[K, H], who Who[string]) Rule {
	return keyedRule[string, any]("Prefix", f.Name, fixedActions(actionRange), who)
}

// Under is [Prefix] for an edge.Under, which is the range of a family's keys whose first field has a given value. The request's
// Key is that value.
func Under[K, F comparable, H any](f variable.Family[K, H], who Who[F]) Rule {
	prefixCodec, err := wire.KeyCodecFor[struct{ First F }]()
	if k := reflect.TypeOf((*K)(nil)).Elem(); k.Kind() != reflect.Struct || k.NumField() < 2 || k.Field(0).Type != reflect.TypeOf((*F)(nil)).Elem() {
		err = fmt.Errorf("its keys are not structs that have a %v and further fields. Use Prefix", reflect.TypeOf((*F)(nil)).Elem())
	}

	actions := func(wire.Kind) ([]action, error) { return []action{actionRange}, err }
	return newRule[F, any]("Under", f.Name, actions, who, nil, func(_ context.Context, prefix string) (F, bool) {
		key, err := prefixCodec.Parse(strings.TrimSuffix(prefix, ","))
		return key.First, err == nil && prefixCodec.Text(key)+"," == prefix
	})
}
