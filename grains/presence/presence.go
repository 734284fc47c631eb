package presence

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Room is a declared room. Each member publishes at most one value of the struct type V.
type Room[V any] struct{ name string }

// Of declares a room. The name is unique in the cluster: up to 64 letters, digits, hyphens and underscores.
func Of[V any](name string) Room[V] { return Room[V]{name} }

// Enter creates a member that lasts until [Member.Leave], or until ctx ends. It makes no call, so it works offline.
func (r Room[V]) Enter(ctx context.Context, p variable.Place) (*Member[V], error) {
	return enter[V](ctx, p, r.name, "")
}

// Declaration returns the room's name and types, for package rules.
func (r Room[V]) Declaration() (name string, key struct{}, value V) { return r.name, key, value }

// Kind is for generated code.
func (r Room[V]) Kind(codec wire.Codec[V]) wire.Kind { return kindOf(r.name, codec) }

// Family has a room for each key.
type Family[K comparable, V any] struct{ name string }

// By declares a room for each key. K is any type that the key of a grain may have.
func By[K comparable, V any](r Room[V]) Family[K, V] { return Family[K, V](r) }

// Enter is [Room.Enter] for the room of a key.
func (f Family[K, V]) Enter(ctx context.Context, p variable.Place, key K) (*Member[V], error) {
	keys, err := wire.KeyCodecFor[K]()
	if err != nil {
		return nil, err
	}
	return enter[V](ctx, p, f.name, keys.Text(key))
}

// Declaration returns the family's name and types, for package rules.
func (f Family[K, V]) Declaration() (name string, key K, value V) { return f.name, key, value }

// Kind is for generated code.
func (f Family[K, V]) Kind(codec wire.Codec[V]) wire.Kind { return kindOf(f.name, codec) }
