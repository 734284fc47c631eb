package wire

import (
	"context"
	"time"
)

// This file implements grains.State, a field of durable state that a provider stores. Generated code binds each such field with
// Keep. The application's Save, Clear and Load call the functions at the end of this file, in a turn of the grain. They pass the
// field to the host as a Saved, and the host talks to the provider. A field with a time to live also renews its reminder
// (expire.go).

// Saved is a field of durable state as its host sees it. The host uses it only in a turn of its grain.
type Saved interface {
	// Number returns the field's number in grainc's lock file, and Name its name in the code.
	Number() uint32
	Name() string
	// Version returns the storage's version of the value that was last loaded or saved, or "" if there is none.
	Version() string
	// Load replaces the value with the stored one. An empty version means that nothing is stored, and the value becomes the
	// initial value.
	Load(version string, b []byte) error
	// Append appends the value's encoding to b.
	Append(b []byte) []byte
	// Is records that the storage now holds the in-memory value, under that version. The version is "" after the field was
	// cleared.
	Is(version string)
	// Doubt reports whether the outcome of a save is unknown, so that Version may be stale. Load and Is reset it.
	Doubt() bool
	// Lost records that the response to a save was lost. Doubt is true from then on.
	Lost()
}

// Keeper connects a grains.State to its storage. It holds everything of the state except its value, to which it points.
// grains.State embeds it under an unexported name.
type Keeper[T any] struct {
	grain        *Core
	number       uint32
	name         string
	codec        Codec[T]
	initial      *initialValue[T] // nil means the zero value of T
	value        *T
	version      string
	inDoubt      bool
	expiryMillis int64 // when the stored value expires, in milliseconds since 1970; 0 if no time is stored
}

func (k *Keeper[T]) expiresAt() time.Time {
	if k.expiryMillis == 0 || k.version == "" {
		return time.Time{}
	}
	return time.UnixMilli(k.expiryMillis)
}

// saved implements Saved. It is a separate type, so that grains.State does not get these methods.
type saved[T any] struct{ *Keeper[T] }

func (s saved[T]) Number() uint32 { return s.number }

func (s saved[T]) Name() string { return s.name }

func (s saved[T]) Version() string { return s.version }

func (s saved[T]) Load(version string, b []byte) error {
	var v T
	b, expiresAt := CutExpiry(b)
	s.expiryMillis = 0
	if !expiresAt.IsZero() {
		s.expiryMillis = expiresAt.UnixMilli()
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

	*s.value, s.version, s.inDoubt = v, version, false
	return nil
}

func (s saved[T]) Append(b []byte) []byte {
	b = s.codec.Append(b, *s.value)
	if s.expiryMillis != 0 {
		b = AppendExpiry(b, time.UnixMilli(s.expiryMillis))
	}
	return b
}

func (s saved[T]) Is(version string) {
	s.version, s.inDoubt = version, false
	if version == "" {
		var v T
		if s.initial != nil {
			v = s.codec.Copy(s.initial.value)
		}
		*s.value = v
	}
}

func (s saved[T]) Doubt() bool { return s.inDoubt }

func (s saved[T]) Lost() { s.inDoubt = true }

func (k *Keeper[T]) keeper() *Keeper[T] { return k }

// Keep gives a field of durable state its number, name, codec and value. Generated code calls it for each field before the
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

	// For a field with a time to live, the reminder is set before the save, so that no stored value lacks one. The expiry time
	// that is stored with the value is computed first, so that the reminder does not fire before it.
	expiresAtMillis := k.grain.expiryTimeOf(k.number)
	if err := k.grain.renew(ctx, k.number, false); err != nil {
		return err
	}

	k.expiryMillis = expiresAtMillis
	return k.grain.activation.Save(ctx, saved[T]{k}, false)
}

// ClearField removes the field's stored value, and resets the field to its initial value.
func ClearField[T any](ctx context.Context, field interface{ keeper() *Keeper[T] }) error {
	k := field.keeper()
	if k.grain == nil {
		return ErrUnbound
	}
	if err := k.grain.activation.Save(ctx, saved[T]{k}, true); err != nil {
		return err
	}

	return k.grain.renew(ctx, k.number, true) // clears the expiry reminder, only after the value is gone
}

// LoadField replaces the field's value with the stored value.
func LoadField[T any](ctx context.Context, field interface{ keeper() *Keeper[T] }) error {
	k := field.keeper()
	if k.grain == nil {
		return ErrUnbound
	}
	return k.grain.activation.Restore(ctx, saved[T]{k})
}

// IsSaved reports whether the field has a stored value.
func IsSaved[T any](field interface{ keeper() *Keeper[T] }) bool {
	return field.keeper().version != ""
}
