package host

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What a request asks for. Numbers are part of the protocol.
const (
	opMutate    = 1
	opPrepare   = 2
	opRead      = 3
	opKeys      = 4 // a page, of keys after request.key
	opHashes    = 5 // likewise
	opFollowing = 6
	opDigest    = 7  // for who hands a variable over: see former.go
	opTake      = 8  // likewise: what the digest lacks
	opAll       = 9  // a page of hashes of all that is here, for who becomes a replica: see newcomer.go
	opSince     = 10 // likewise: what the digest lacks
	opSinceMany = 11 // likewise, of many variables of a kind

	// On the wire alone: opMutate and opRead with demands, which older builds must refuse and not ignore.
	opMutateWith = 12
	opReadWith   = 13

	opConsult = 14 // what another replica has more: see level.go
	opDiffer  = 15 // which of some variables have other hashes: see session.go
	opVouch   = 16 // likewise: the receiver holds the states of some stamps
	opBorrow  = 17 // see rights.go
	opTail    = 18 // see trail.go
	opLacks   = 19 // see subscriber.go: version names the subscriber, from the interest; pages allows a large answer
	opNews    = 20 // likewise

	opAudit    = 21 // which of some variables have other checksums: see audit.go
	opAuditOne = 22 // likewise
	opMend     = 23 // likewise

	opLost  = 24 // whether the store has lost the state of a stamp: see progress.go
	opAdmit = 25 // changes of a device, as items; amount is the time: see admit.go
)

// maxFollowed bounds the kinds that one silo follows.
const maxFollowed = 1 << 12

// request is one request to a host:
//
//	1 op  2 kind  3 key  4 body  5 incarnation  6 kinds, repeated  7 resumed: key is the last of a page
//	8 before  9 after  10 applied  11 pages  12 version  13 from  14 question  15 items, repeated
//	16 level  17 session  18 stamps, repeated  19 once  20 again  21 hash  22 actor  23 amount  24 shares, repeated
//	25 summarise  26 stranger
type request struct {
	op          uint64
	kind, key   string
	body        []byte // an operation, a delta or a digest
	incarnation uint64 // of opFollowing
	kinds       []string
	resumed     bool
	before      uint64 // of opAll and opSinceMany: the number of the last view before the change,
	after       uint64 // and of the first after it
	pages       bool   // of opRead: the answer may be a part of the state
	version     uint64 // likewise: of which the reader has the first bytes, and how many
	from        uint64
	question    []byte // of opRead: to be answered in place of sending the state
	items       []item // of opSinceMany: keys and digests
	applied     uint64 // of opMutate, opPrepare, opRead: the position of the ledger that the replica has applied first

	demands
	hash   uint64       // of opConsult
	actor  crdt.Actor   // of opBorrow: who lacks
	amount uint64       // that many rights
	shares []view.Share // of opFollowing: of their kinds, no more is followed

	summarise bool // of opLacks
	stranger  bool // of opMutate, opPrepare and opTail: it has come through a session
}

func (r request) append(b []byte) []byte {
	switch {
	case r.op == opMutate && r.demands.any():
		r.op = opMutateWith
	case r.op == opRead && r.demands.any():
		r.op = opReadWith
	}
	b = appendUint(b, 1, r.op)
	b = appendText(b, 2, r.kind)
	b = appendText(b, 3, r.key)
	if len(r.body) > 0 {
		b = protowire.AppendTag(b, 4, protowire.BytesType)
		b = protowire.AppendBytes(b, r.body)
	}
	b = appendUint(b, 5, r.incarnation)
	for _, k := range r.kinds {
		b = protowire.AppendTag(b, 6, protowire.BytesType)
		b = protowire.AppendString(b, k)
	}
	b = appendUint(b, 7, protowire.EncodeBool(r.resumed))
	b = appendUint(b, 8, r.before)
	b = appendUint(b, 9, r.after)
	b = appendUint(b, 10, r.applied)
	b = appendUint(b, 11, protowire.EncodeBool(r.pages))
	b = appendUint(b, 12, r.version)
	b = appendUint(b, 13, r.from)
	if len(r.question) > 0 {
		b = protowire.AppendTag(b, 14, protowire.BytesType)
		b = protowire.AppendBytes(b, r.question)
	}
	b = appendItems(b, 15, r.items)
	b = appendUint(b, 16, uint64(r.level))
	b = wire.AppendBool(b, 17, r.session)
	b = wire.AppendStamps(b, 18, r.stamps)
	b = appendText(b, 19, r.once)
	b = wire.AppendBool(b, 20, r.again)
	b = appendUint(b, 21, r.hash)
	b = appendUint(b, 22, uint64(r.actor))
	b = appendUint(b, 23, r.amount)
	for _, s := range r.shares {
		b = wire.AppendElement(b, 24, s, appendShare)
	}
	return wire.AppendBool(wire.AppendBool(b, 25, r.summarise), 26, r.stranger)
}

func appendUint(b []byte, number protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	b = protowire.AppendTag(b, number, protowire.VarintType)
	return protowire.AppendVarint(b, v)
}

func appendText(b []byte, number protowire.Number, s string) []byte {
	if s == "" {
		return b
	}
	b = protowire.AppendTag(b, number, protowire.BytesType)
	return protowire.AppendString(b, s)
}

// decodeRequest decodes a request; its body aliases b.
func decodeRequest(b []byte) (r request, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			switch r.op, err = f.Uint(); r.op {
			case opMutateWith:
				r.op = opMutate
			case opReadWith:
				r.op = opRead
			}
		case 2:
			r.kind, err = f.String()
		case 3:
			r.key, err = f.String()
		case 4:
			r.body, err = f.Bytes()
		case 5:
			r.incarnation, err = f.Uint()
		case 6:
			if len(r.kinds) == maxFollowed {
				return f.Errorf("more than %d kinds", maxFollowed)
			}
			if r.kinds, err = wire.Roomy(r.kinds, b, f); err != nil {
				return err
			}
			var kind string
			kind, err = f.String()
			r.kinds = append(r.kinds, kind)
		case 7:
			r.resumed, err = f.Bool()
		case 8:
			r.before, err = f.Uint()
		case 9:
			r.after, err = f.Uint()
		case 10:
			r.applied, err = f.Uint()
		case 11:
			r.pages, err = f.Bool()
		case 12:
			r.version, err = f.Uint()
		case 13:
			r.from, err = f.Uint()
		case 14:
			r.question, err = f.Bytes()
		case 15:
			if r.items, err = wire.Roomy(r.items, b, f); err != nil {
				return err
			}
			var i item
			i, err = decodeItem(f)
			r.items = append(r.items, i)
		case 16:
			r.level, err = wire.DecodeUint[wire.Level](f)
		case 17:
			r.session, err = f.Bool()
		case 18:
			r.stamps, err = wire.DecodeStamp(f, r.stamps)
		case 19:
			if r.once, err = f.String(); len(r.once) > maxReceipt {
				return f.Errorf("an id of more than %d bytes", maxReceipt)
			}
		case 20:
			r.again, err = f.Bool()
		case 21:
			r.hash, err = f.Uint()
		case 22:
			r.actor, err = wire.DecodeUint[crdt.Actor](f)
		case 23:
			r.amount, err = f.Uint()
		case 24:
			var s view.Share
			s, err = decodeShare(f)
			r.shares = append(r.shares, s)
		case 25:
			r.summarise, err = f.Bool()
		case 26:
			r.stranger, err = f.Bool()
		}
		return err
	})
	if err != nil {
		return request{}, fmt.Errorf("request to a host of variables: %w", &wire.DecodeFailure{Err: err})
	}
	return r, nil
}

// item is one variable of many:
//
//	1 key  2 hash, fixed64  3 digest  4 delta  5 coming
type item struct {
	key    string
	hash   uint64 // of opHashes and opAll
	digest []byte // asked by opSinceMany; of opAudit, a checksum
	delta  []byte // answered to it: what the digest lacks
	coming bool   // likewise: that is brought in pieces
}

func (i item) size() int { return len(i.key) + len(i.digest) + len(i.delta) + 24 }

func appendItems(b []byte, number protowire.Number, items []item) []byte {
	for _, i := range items {
		b = i.append(b, number)
	}
	return b
}

func (i item) append(b []byte, number protowire.Number) []byte {
	return wire.AppendElement(b, number, i, func(m []byte, i item) []byte {
		m = appendText(m, 1, i.key)
		if i.hash != 0 {
			m = protowire.AppendTag(m, 2, protowire.Fixed64Type)
			m = protowire.AppendFixed64(m, i.hash)
		}
		m = wire.AppendBytes(m, 3, i.digest)
		m = wire.AppendBytes(m, 4, i.delta)
		return appendUint(m, 5, protowire.EncodeBool(i.coming))
	})
}

// decodeItem decodes an item, whose digest and delta alias the message.
func decodeItem(f wire.Field) (i item, err error) {
	m, err := f.Bytes()
	if err != nil {
		return i, err
	}
	err = wire.EachField(m, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			i.key, err = f.String()
		case 2:
			i.hash, err = f.Fixed64()
		case 3:
			i.digest, err = f.Bytes()
		case 4:
			i.delta, err = f.Bytes()
		case 5:
			i.coming, err = f.Bool()
		}
		return err
	})
	return i, err
}

// page is the items of a reply, encoded: a page has tens of thousands, and decoded they take ten times the memory. It may
// have other fields of the reply too.
type page []byte

const itemsField = 3

func (p page) with(i item) page { return i.append(p, itemsField) }

func (p page) each(f func(item)) error {
	err := wire.EachField(p, func(field wire.Field) error {
		if field.Number != itemsField {
			return nil
		}
		i, err := decodeItem(field)
		if err == nil {
			f(i)
		}
		return err
	})
	if err != nil {
		return &wire.DecodeFailure{Err: err}
	}
	return nil
}

// reply answers a request:
//
//	1 error (wire.AppendError)  2 body  3 items, repeated  4 more: there is another page
//	5 at  6 version  7 answered  8 stamp  9 hash  10 checksum
type reply struct {
	err      error
	body     []byte
	items    page
	more     bool
	version  uint64       // of opRead: of the state of which body is a page; 0 where it is the whole state
	answered bool         // of opRead: body is the answer to the question
	at       uint64       // of opPrepare and opRead: the position of the ledger that the replica had applied
	stamps   []wire.Stamp // for a session: one, or none if the variable is empty
	summary  Summary      // of opLacks and opAuditOne
}

func (r reply) append(b []byte) []byte {
	if r.err != nil {
		b = protowire.AppendTag(b, 1, protowire.BytesType)
		return protowire.AppendBytes(b, wire.AppendError(nil, r.err, refusals))
	}
	if len(r.body) > 0 {
		b = protowire.AppendTag(b, 2, protowire.BytesType)
		b = protowire.AppendBytes(b, r.body)
	}
	b = append(b, r.items...)
	b = appendUint(b, 4, protowire.EncodeBool(r.more))
	b = appendUint(b, 5, r.at)
	b = appendUint(b, 6, r.version)
	b = appendUint(b, 7, protowire.EncodeBool(r.answered))
	return appendUint(appendUint(wire.AppendStamps(b, 8, r.stamps), 9, r.summary.Hash), 10, r.summary.Checksum)
}

// refusals are the errors of operations that keep their type on the way.
var refusals = &wire.ErrorTable{Errors: []wire.ErrorEntry{wire.ErrorStruct(1, wire.Codec[*crdt.NoRights]{
	Append: func(b []byte, e *crdt.NoRights) []byte {
		return wire.AppendUint(wire.AppendUint(wire.AppendUint(b, 1, e.Actor), 2, e.Have), 3, e.Want)
	},
	Decode: func(b []byte) (*crdt.NoRights, error) {
		e := &crdt.NoRights{}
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
	},
}), wire.ErrorStruct(2, wire.Codec[*NotCounted]{
	Append: func(b []byte, e *NotCounted) []byte {
		return appendText(appendText(appendText(b, 1, e.Variable.Kind()), 2, e.Variable.Key()), 3, string(e.Silo))
	},
	Decode: func(b []byte) (*NotCounted, error) {
		var text [3]string
		err := wire.EachField(b, func(f wire.Field) (err error) {
			if f.Number >= 1 && int(f.Number) <= len(text) {
				text[f.Number-1], err = f.String()
			}
			return err
		})
		return &NotCounted{wire.NewID(text[0], text[1]), view.SiloID(text[2])}, err
	},
}), wire.ErrorStruct(3, wire.Codec[*wire.NotEverywhere]{
	Append: func(b []byte, e *wire.NotEverywhere) []byte {
		b = appendText(b, 1, e.Variable)
		for _, silo := range e.Silos {
			b = appendText(b, 2, silo)
		}
		return b
	},
	Decode: func(b []byte) (*wire.NotEverywhere, error) {
		e := &wire.NotEverywhere{}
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
	},
}), wire.Sentinel(4, wire.ErrBehind), wire.Sentinel(5, wire.ErrSessionLost)}}

// errorReply is an error that the other side answered with.
type errorReply struct{ error }

func (e *errorReply) Unwrap() error { return e.error }

// decodeReply decodes a reply; its body aliases b. The error is an *errorReply if it is what the reply
// says.
func decodeReply(b []byte) (r reply, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			var m []byte
			if m, err = f.Bytes(); err == nil {
				r.err = wire.DecodeError(m, refusals)
			}
		case 2:
			r.body, err = f.Bytes()
		case itemsField:
			r.items = b
		case 4:
			r.more, err = f.Bool()
		case 5:
			r.at, err = f.Uint()
		case 6:
			r.version, err = f.Uint()
		case 7:
			r.answered, err = f.Bool()
		case 8:
			r.stamps, err = wire.DecodeStamp(f, r.stamps)
		case 9:
			r.summary.Hash, err = f.Uint()
		case 10:
			r.summary.Checksum, err = f.Uint()
		}
		return err
	})
	if err != nil {
		return reply{}, fmt.Errorf("reply of a host of variables: %w", &wire.DecodeFailure{Err: err})
	}
	if r.err != nil {
		return reply{}, &errorReply{r.err}
	}
	return r, nil
}

// answered says whether err is what another host answered, as opposed to no answer.
func answered(err error) bool {
	var e *errorReply
	return errors.As(err, &e)
}
