package link

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is how the records of participants travel, and their parts.

func appendKey(b []byte, n protowire.Number, k commit.StateKey) []byte {
	b, at := beginField(b, n)
	return endField(appendUint(appendID(b, 1, k.Grain), 2, uint64(k.State)), at)
}

func decodeKey(f wire.Field) (commit.StateKey, error) { return decodeKeyLike(f, wire.ID{}) }

func decodeKeyLike(f wire.Field, like wire.ID) (k commit.StateKey, err error) {
	m, err := f.Bytes()
	if err != nil {
		return k, err
	}
	return k, wire.EachField(m, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			k.Grain, err = decodeIDLike(f, like)
		case 2:
			k.State, err = uint32Of(f)
		}
		return err
	})
}

func appendRecord(b []byte, r *commit.Record) []byte {
	b = appendText(b, 1, r.Participant.Node)
	b = appendID(b, 2, r.Participant.Grain)
	b = appendUint(b, 3, r.Participant.Activation)
	b = appendUint(b, 4, r.Revision)
	for _, read := range r.Reads {
		m, at := beginField(b, 5)
		b = endField(appendRead(m, read), at)
	}
	for _, w := range r.Writes {
		m, at := beginField(b, 6)
		m = appendBytes(appendKey(m, 1, w.Key), 2, w.Value)
		b = endField(appendUint(m, 3, protowire.EncodeBool(w.Patch)), at)
	}
	for _, o := range r.Ops {
		b = appendOperation(b, 7, o)
	}
	return appendUint(b, 8, protowire.EncodeBool(r.Passed))
}

func appendOperation(b []byte, n protowire.Number, o commit.Operation) []byte {
	b, at := beginField(b, n)
	b = appendBytes(appendID(b, 1, o.Variable), 2, o.Op)
	return endField(appendUint(appendUint(b, 3, o.At), 4, o.Order), at)
}

func decodeOperation(f wire.Field) (o commit.Operation, err error) {
	m, err := f.Bytes()
	if err != nil {
		return o, err
	}
	return o, wire.EachField(m, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			o.Variable, err = decodeID(f)
		case 2:
			o.Op, err = cloned(f)
		case 3:
			o.At, err = f.Uint()
		case 4:
			o.Order, err = f.Uint()
		}
		return err
	})
}

func appendRead(b []byte, r commit.Read) []byte {
	return appendAttempt(appendKey(b, 1, r.Key), 2, r.Version)
}

func decodeRead(f wire.Field) (commit.Read, error) { return decodeReadLike(f, wire.ID{}) }

func decodeReadLike(f wire.Field, like wire.ID) (r commit.Read, err error) {
	m, err := f.Bytes()
	if err != nil {
		return r, err
	}
	return r, wire.EachField(m, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			r.Key, err = decodeKeyLike(f, like)
		case 2:
			r.Version, err = decodeAttempt(f)
		}
		return err
	})
}

func decodeRecord(b []byte) (r commit.Record, err error) {
	return r, wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			r.Participant.Node, err = nameOf(f)
		case 2:
			r.Participant.Grain, err = decodeID(f)
		case 3:
			r.Participant.Activation, err = f.Uint()
		case 4:
			r.Revision, err = f.Uint()
		case 5:
			var read commit.Read
			read, err = decodeReadLike(f, r.Participant.Grain)
			r.Reads = append(r.Reads, read)
		case 6:
			var m []byte
			if m, err = f.Bytes(); err != nil {
				return err
			}
			var w commit.Write
			err = wire.EachField(m, func(f wire.Field) (err error) {
				switch f.Number {
				case 1:
					w.Key, err = decodeKeyLike(f, r.Participant.Grain)
				case 2:
					w.Value, err = cloned(f)
				case 3:
					w.Patch, err = f.Bool()
				}
				return err
			})
			r.Writes = append(r.Writes, w)
		case 7:
			var o commit.Operation
			o, err = decodeOperation(f)
			r.Ops = append(r.Ops, o)
		case 8:
			r.Passed, err = f.Bool()
		}
		return err
	})
}

// cloned is the field's bytes, never nil: an empty value is one.
func cloned(f wire.Field) ([]byte, error) {
	b, err := f.Bytes()
	return append(make([]byte, 0, len(b)), b...), err
}
