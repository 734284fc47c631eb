package wire

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// A few bytes can decode to a large value. So the input from a client or a device is checked before it is used: package meter
// decodes a copy in a dry run, and measures the memory that this takes. This file finds the right decoder for a call, an
// operation or a delta. Bytes that cannot be decoded pass this check, and are rejected by the real decoding.

// WeighCall returns an error if the arguments of a call would take too much memory when decoded. That includes the arguments of a
// durable call or a reminder that the call sets, and an event or a saga's data inside them. The error is an ErrTooLarge, or the
// error of s.Reserve. k is the kind of a grain, and s is the memory limit.
func WeighCall(k Kind, method uint32, args []byte, s meter.Scale) error {
	m := k.grain.Method(method)
	if IsAboutReminders(m) {
		c, err := decodeReminderChange(args)
		if err != nil {
			return nil // the method itself reports invalid arguments
		}

		m = k.grain.Method(c.Method)
		args = c.Args
	}

	if m, ok := m.(interface {
		checkDecodedSize(Kind, []byte, meter.Scale) error
	}); ok {
		return wrapTooLarge("the argument", m.checkDecodedSize(k, args, s))
	}

	return nil
}

// checkDecodedSize measures the memory that the arguments of a call take when decoded. If they are a Carrier, such as a published
// event, they hold an application's value that is still encoded. Then that value is measured, with the codec that k has for it.
// The type of that codec is known only at run time.
func (m *Method[A, R]) checkDecodedSize(k Kind, b []byte, s meter.Scale) error {
	if _, wrapsValue := any((*A)(nil)).(Carrier); !wrapsValue {
		return s.WeighValue(b, reflect.TypeOf((*A)(nil)).Elem(), func(b []byte) { _, _ = m.Args.Decode(b) })
	}

	a, err := m.Args.Decode(b)
	if err != nil {
		return nil
	}

	b, codec := any(&a).(Carrier).Carried(k)
	if codec == nil {
		return nil
	}

	decode := reflect.ValueOf(codec).FieldByName("Decode")
	return s.WeighValue(b, decode.Type().Out(0), func(b []byte) { decode.Call([]reflect.Value{reflect.ValueOf(b)}) })
}

func (m *StreamMethod[A, R]) checkDecodedSize(_ Kind, b []byte, s meter.Scale) error {
	p, err := decodePull(b)
	if err != nil {
		return nil
	}
	return s.WeighValue(p.args, reflect.TypeOf((*A)(nil)).Elem(), func(b []byte) { _, _ = m.Args.Decode(b) })
}

// TrialLattice is a Lattice whose encodings can be checked for the memory that decoding them takes. Its methods decode an
// encoding in a dry run, and discard the result.
type TrialLattice interface {
	TryOperation(op []byte)
	TryDelta(delta []byte)
}

// WeighOperation is like WeighCall, for an operation on a variable. l may be nil.
func WeighOperation(l Lattice, op []byte, s meter.Scale) error {
	if l, ok := l.(TrialLattice); ok {
		return wrapTooLarge("the change", s.Weigh(op, l.TryOperation))
	}
	return nil
}

// WeighDelta is like WeighOperation, for a delta.
func WeighDelta(l Lattice, delta []byte, s meter.Scale) error {
	if l, ok := l.(TrialLattice); ok {
		return wrapTooLarge("the delta", s.Weigh(delta, l.TryDelta))
	}
	return nil
}

func wrapTooLarge(what string, err error) error {
	if !errors.Is(err, meter.ErrTooMuch) {
		return err
	}
	return fmt.Errorf("%s is refused, because %v. Send fewer elements at a time, or raise MaxMessage: %w: %w", what, err, ErrTooLarge, ErrNotExecuted)
}
