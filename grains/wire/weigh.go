package wire

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// A few bytes can decode to a large value. So what a client or a device sends is weighed before it is used: package meter
// decodes a copy on trial, and counts the memory that this takes. This file finds the right decoder for a call, an operation
// or a delta. Bytes that cannot be decoded pass here, and are refused by the real decoding.

// WeighCall says why the arguments of a call take too much memory: also those of a durable call or a reminder that it sets, and
// an event or a saga's data in them. The error is an ErrTooLarge, or that of the scale's Reserve. K is the kind of a grain.
func WeighCall(k Kind, method uint32, args []byte, s meter.Scale) error {
	m := k.grain.Method(method)
	if IsAboutReminders(m) {
		c, err := decodeReminderChange(args)
		if err != nil {
			return nil // the method says what is wrong with arguments
		}

		m = k.grain.Method(c.Method)
		args = c.Args
	}

	if m, ok := m.(interface {
		weigh(Kind, []byte, meter.Scale) error
	}); ok {
		return tooMuch("the argument", m.weigh(k, args, s))
	}

	return nil
}

// weigh weighs the arguments of a call. If they are a Carrier, such as a published event, they hold an application's value
// that is still encoded. Then that value is weighed, with the codec that k has for it. The type of that codec is known only
// at run time.
func (m *Method[A, R]) weigh(k Kind, b []byte, s meter.Scale) error {
	if _, carries := any((*A)(nil)).(Carrier); !carries {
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

func (m *StreamMethod[A, R]) weigh(_ Kind, b []byte, s meter.Scale) error {
	p, err := decodePull(b)
	if err != nil {
		return nil
	}
	return s.WeighValue(p.args, reflect.TypeOf((*A)(nil)).Elem(), func(b []byte) { _, _ = m.Args.Decode(b) })
}

// TrialLattice is a Lattice whose encodings can be weighed. Its methods decode one, and drop the result.
type TrialLattice interface {
	TryOperation(op []byte)
	TryDelta(delta []byte)
}

// WeighOperation is WeighCall for an operation on a variable. L may be nil.
func WeighOperation(l Lattice, op []byte, s meter.Scale) error {
	if l, ok := l.(TrialLattice); ok {
		return tooMuch("the change", s.Weigh(op, l.TryOperation))
	}
	return nil
}

// WeighDelta is WeighOperation for a delta.
func WeighDelta(l Lattice, delta []byte, s meter.Scale) error {
	if l, ok := l.(TrialLattice); ok {
		return tooMuch("the delta", s.Weigh(delta, l.TryDelta))
	}
	return nil
}

func tooMuch(what string, err error) error {
	if !errors.Is(err, meter.ErrTooMuch) {
		return err
	}
	return fmt.Errorf("%s is refused, because %v. Send fewer elements at a time, or raise MaxMessage: %w: %w", what, err, ErrTooLarge, ErrNotExecuted)
}
