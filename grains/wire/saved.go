package wire

import (
	"context"
	"time"
)

// This file implements grains.State, a field of durable state that a provider stores. Generated code binds each such field
// with Keep. The application's Save, Clear and Load come to the functions at the end, in a turn of the grain. They pass the
// field to the host as a Saved, and the host talks to the provider. A field with a time to live also renews its reminder
// (expire.go).

// Saved is a field of durable state as its host sees it. The host uses it in a turn of its grain alone.
type Saved interface {
	// Number is the field's locked number, Name its name in the code.
	Number() uint32
	Name() string
	// Version is what the storage called the value that was loaded or saved last; "" for none.
	Version() string
	// Load takes over what the storage holds. Without a version there is nothing, and the value becomes the initial value.
	Load(version string, b []byte) error
	// Append appends the value's encoding to b.
	Append(b []byte) []byte
	// Is records that the storage now has the value in memory, under that version. It is "" after the field was cleared.
	Is(version string)
	// Doubt says whether a save may have been lost, so that Version may be old. Load and Is end it.
	Doubt() bool
	// Lost records that the answer to a save was lost. Doubt is true from then on.
	Lost()
}

// Keeper is all of a grains.State but its value, to which it points. grains.State embeds it under an unexported name.
type Keeper[T any] struct {
	grain   *Core
	number  uint32
	name    string
	codec   Codec[T]
	initial *initialValue[T] // nil: the zero T
	value   *T
	version string
	doubt   bool
	end     int64 // when the stored value expires, in milliseconds since 1970; 0 if it does not say
}

func (k *Keeper[T]) expires() time.Time {
	if k.end == 0 || k.version == "" {
		return time.Time{}
	}
	return time.UnixMilli(k.end)
}

// saved implements Saved. It is a type of its own, so that grains.State does not get these methods.
type saved[T any] struct{ *Keeper[T] }

func (s saved[T]) Number() uint32 { return s.number }

func (s saved[T]) Name() string { return s.name }

func (s saved[T]) Version() string { return s.version }

func (s saved[T]) Load(version string, b []byte) error {
	var v T
	b, end := CutExpiry(b)
	s.end = 0
	if !end.IsZero() {
		s.end = end.UnixMilli()
	}

	if version != "" {
		var err error
		v, err = s.codec.Decode(b)
		if err != nil {
			return At(s.name, err)
		}
	} else if s.initial != nil {
		v = s.codec.Copy(s.initial.value)
	}

	*s.value, s.version, s.doubt = v, version, false
	return nil
}

func (s saved[T]) Append(b []byte) []byte {
	b = s.codec.Append(b, *s.value)
	if s.end != 0 {
		b = AppendExpiry(b, time.UnixMilli(s.end))
	}
	return b
}

func (s saved[T]) Is(version string) {
	s.version, s.doubt = version, false
	if version == "" {
		var v T
		if s.initial != nil {
			v = s.codec.Copy(s.initial.value)
		}
		*s.value = v
	}
}

func (s saved[T]) Doubt() bool { return s.doubt }

func (s saved[T]) Lost() { s.doubt = true }

func (k *Keeper[T]) keeper() *Keeper[T] { return k }

// Keep gives a field of durable state its number, name, codec and value. Generated code calls it for each before the
// activation is used.
func Keep[T any](g *Grain, number uint32, name string, field interface{ keeper() *Keeper[T] }, value *T, codec Codec[T]) {
	k := field.keeper()
	if k.initial != nil {
		codec = k.initial.wrap(codec)
	}

	*k = Keeper[T]{grain: g.core, number: number, name: name, codec: codec, initial: k.initial, value: value}
	g.core.fields().saved = append(g.core.fields().saved, saved[T]{k})
}

// SaveField saves the field's value.
func SaveField[T any](ctx context.Context, field interface{ keeper() *Keeper[T] }) error {
	k := field.keeper()
	if k.grain == nil {
		return ErrUnbound
	}

	// For a field with a time to live, the reminder is set before the save, so that no stored value lacks one. The time of
	// expiry that is stored with the value is taken first, so that the reminder does not come before it.
	end := k.grain.endOf(k.number)
	if err := k.grain.renew(ctx, k.number, false); err != nil {
		return err
	}

	k.end = end
	return k.grain.activation.Save(ctx, saved[T]{k}, false)
}

// ClearField removes what is stored of the field, and makes its value the initial value.
func ClearField[T any](ctx context.Context, field interface{ keeper() *Keeper[T] }) error {
	k := field.keeper()
	if k.grain == nil {
		return ErrUnbound
	}
	if err := k.grain.activation.Save(ctx, saved[T]{k}, true); err != nil {
		return err
	}

	return k.grain.renew(ctx, k.number, true) // clears the reminder of its expiry, only after the value is gone
}

// LoadField replaces the field's value by what is stored.
func LoadField[T any](ctx context.Context, field interface{ keeper() *Keeper[T] }) error {
	k := field.keeper()
	if k.grain == nil {
		return ErrUnbound
	}
	return k.grain.activation.Restore(ctx, saved[T]{k})
}

// IsSaved says whether anything is stored of the field.
func IsSaved[T any](field interface{ keeper() *Keeper[T] }) bool { return field.keeper().version != "" }
