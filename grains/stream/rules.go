package stream

import "github.com/martinelli-go/martinelli/grains/wire"

// Declaration returns the stream's name and types, for package rules.
func (s Stream[E]) Declaration() (name string, key struct{}, event E) { return s.name, key, event }

// Declaration returns the stream's name and types, for package rules.
func (f Family[K, E]) Declaration() (name string, key K, event E) { return f.name, key, event }

// Carried implements wire.Carrier. It returns the encoded event and its codec.
func (e event) Carried(k wire.Kind) (encoded []byte, codec any) { return e.Data, k.Events().Codec }
