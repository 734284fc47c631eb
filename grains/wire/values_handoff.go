package wire

import (
	"context"
	"slices"
)

// This file decides which parts of a request's Values are passed to code that is not called directly: stored work, subscribers
// and observers. Each of its methods accepts nil values. A Values has named strings, and also an origin, claims and other
// metadata.

// ForStorage returns the values that are stored with a durable call or the run of a saga: the named strings and the origin.
func (v *Values) ForStorage() *Values { return v.WithClaims(nil).withWork(nil) }

// ForObserver returns the values that an observer gets: only the named strings. The observer may belong to another principal.
func (v *Values) ForObserver() *Values {
	if v == nil || len(v.all) == 0 {
		return nil
	}

	return &Values{all: v.all, size: v.size}
}

// ForEvent returns the values that are stored with an event: the named strings without the call key (see CallKeyOf). That
// idempotency key names the publisher's work, and all subscribers of all its events would share it.
func (v *Values) ForEvent() *Values {
	named := v.ForObserver()
	if named == nil {
		return nil
	}

	i, found := named.find(callKeyName)
	if !found {
		return named
	}
	if len(named.all) == 1 {
		return nil
	}

	named.size -= len(callKeyName) + len(named.all[i].text)
	named.all = slices.Concat(named.all[:i], named.all[i+1:])

	return named
}

// Size returns the length of all names and texts together, in bytes.
func (v *Values) Size() int {
	if v == nil {
		return 0
	}

	return v.size
}

// EncodeEventValues encodes Event.Values, for an EventLog that stores bytes. The result is empty if there are none.
func EncodeEventValues(v *Values) []byte {
	if v == nil {
		return nil
	}

	return putValues(nil, v)
}

// DecodeEventValues reverses EncodeEventValues. Other programs may write to the log, so it drops everything that ForEvent drops.
func DecodeEventValues(b []byte) (*Values, error) {
	var stored Values
	if err := consumeValues(b, &stored); err != nil {
		return nil, err
	}

	return stored.ForEvent(), nil
}

// WithEventValues returns a context that has the named strings of an event in place of its own. It keeps the [Cause] of ctx.
func WithEventValues(ctx context.Context, named *Values) context.Context {
	if named == nil {
		return ctx
	}

	return WithValues(ctx, ValuesOf(ctx).withChange(func(next *Values) {
		next.all = named.all
		next.size = named.size
	}))
}

// eventValuesField is the field in which the arguments of the methods that publish and deliver events carry the values of their
// event, in cases where the call's own values cannot be used for that. Package stream declares it in two messages.
const eventValuesField = 15

// WithSeriesValues returns the context for one call of a Series, whose arguments have the values of its event.
func WithSeriesValues(ctx context.Context, args []byte) context.Context {
	var field Field
	for offset := 0; offset < len(args); {
		var err error
		offset, err = field.Read(args, offset)
		if err != nil {
			return ctx // the method reports arguments that cannot be decoded
		}

		if field.Number == eventValuesField {
			named, _ := DecodeValues(field)
			return WithEventValues(ctx, named)
		}
	}

	return ctx
}

// argsToAdmit returns the arguments that Method.Admit checks for the durable call r of a grain of that kind. An event is stored
// together with the call's values, so they count towards its size.
func (r *Reminder) argsToAdmit(kind Kind) []byte {
	if kind.Events() == nil {
		return r.Args
	}

	return r.Values.Append(slices.Clip(r.Args), eventValuesField)
}
