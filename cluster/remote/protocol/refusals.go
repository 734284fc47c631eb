package protocol

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// refusals are the errors of variables that keep their type in a reply.
var refusals = &wire.ErrorTable{Errors: []wire.ErrorEntry{
	wire.ErrorStruct(1, wire.Codec[*crdt.NoRights]{Append: appendNoRights, Decode: decodeNoRights}),
	wire.ErrorStruct(2, wire.Codec[*wire.NotEverywhere]{Append: appendNotEverywhere, Decode: decodeNotEverywhere}),
	wire.Sentinel(3, wire.ErrBehind),
	wire.Sentinel(4, wire.ErrSessionLost),
}}

func appendNoRights(b []byte, e *crdt.NoRights) []byte {
	return wire.AppendUint(wire.AppendUint(wire.AppendUint(b, 1, e.Actor), 2, e.Have), 3, e.Want)
}

func decodeNoRights(b []byte) (*crdt.NoRights, error) {
	e := new(crdt.NoRights)
	return e, wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			e.Actor, err = wire.DecodeUint[crdt.Actor](f)
		case 2:
			e.Have, err = f.Uint()
		case 3:
			e.Want, err = f.Uint()
		}
		return err
	})
}

func appendNotEverywhere(b []byte, e *wire.NotEverywhere) []byte {
	b = wire.AppendString(b, 1, e.Variable)
	for _, silo := range e.Silos {
		b = wire.AppendString(b, 2, silo)
	}
	return b
}

func decodeNotEverywhere(b []byte) (*wire.NotEverywhere, error) {
	e := new(wire.NotEverywhere)
	e.Silos = slices.Grow(e.Silos, count(b, 2))
	return e, wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			e.Variable, err = f.String()
		case 2:
			var silo string
			silo, err = f.String()
			e.Silos = append(e.Silos, silo)
		}
		return err
	})
}
