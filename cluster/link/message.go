package link

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// CallRequest is a call of a grain as it travels.
type CallRequest struct {
	To     wire.ID
	Method uint32
	Args   []byte
	// Root names the call from outside that this call is, if it is one; Retry says that it was made
	// before.
	Root  wire.BlockID
	Retry bool
	// Answered is up to which of the ids that begin as Root does the caller has all answers. The ledger may forget those.
	Answered uint64
	// Within names the call from outside in whose course this one is made, outside of any block. N is the last attempt
	// that was made before it was retried. The blocks that this call begins are parts of that one.
	Within commit.Attempt
	// Chain is who waits for this call, outermost first.
	Chain []Link
	// Block is the atomic block that the call is made in, if any, and Coordinator the address of the
	// node that it began on.
	Block       commit.Holder
	Coordinator string
	// After and Mode are those of the block's [Branch].
	After uint64
	Mode  Mode
	// Changes is what the block did to variables before the call, as far as it is passed on, and Changed the number of
	// the last of all.
	Changes []commit.Operation
	Changed uint64
	// By is the grant of the grain that calls, under which it was activated; its Kind is "" where no grain
	// calls. Only silos are believed.
	By view.Grant
	// Forwarded says that a silo has sent the call on: it is not sent on again.
	Forwarded bool
	// Origin says who has made a call that was sent on, and Principal which client. Only silos are believed.
	Origin    Origin
	Principal string
	// Values are the request's, nil for none.
	Values *wire.Values
	// OneWay says that the caller wants to know that the call was taken in, and no more.
	OneWay bool
	// Of is the interface as the caller knows it, but for its Kind; zero where that is not known.
	Of wire.Interface
	// Background is set for a try of background work, and Try then names the request for ServiceTries. Only silos are believed.
	Background *wire.Background
	Try        uint64
}

// Origin is what made a call that a silo sends on.
type Origin uint8

// The origins.
const (
	OriginUnsaid Origin = iota // by a silo of the first release
	OriginSilo
	OriginClient
)

// Link is a turn that waits for a call.
type Link struct {
	Grain wire.ID
	Call  commit.CallID
	// InBlock says that the turn is one of the call's block, or that the block was begun in it.
	InBlock bool
}

// CallReply answers a CallRequest.
type CallReply struct {
	Status Status
	Result []byte          // of StatusOK
	Error  []byte          // of StatusError, by wire.AppendError
	Detail string          // of the others
	Number uint64          // the view of a silo that does not serve the grain
	Holder string          // of StatusNotOwner: where the grain is, in that view
	Record []commit.Record // what was done in the call's block
	Checks []commit.Check  // what it has read of variables, and requires to hold
	Doomed []byte          // why the block cannot commit, by wire.AppendError
	// Anywhere says that each silo serves grains of the kind, of the silo's own choice.
	Anywhere bool
	// Refused is [Branch.Refused].
	Refused bool
}

// Status says how a call ended.
type Status uint8

// The statuses.
const (
	StatusOK           Status = iota + 1
	StatusError               // the method returned an error
	StatusNotOwner            // not executed: the grain is elsewhere, at Holder in that view
	StatusRefused             // not executed
	StatusUnknown             // it is not known whether it ran
	StatusNoKind              // not executed: the silo was not given the kind
	StatusNoMethod            // not executed: the silo's version of the interface has no such method
	StatusCycle               // not executed: it would wait for itself
	StatusReplyLost           // committed before, and the reply was not kept
	StatusResultLost          // it ran; its result is too large to send
	StatusDenied              // not executed: not authorized
	StatusMoving              // not executed: the grain is moving, or nowhere, or the silo behind its view; again, in a moment
	StatusNoLease             // not executed: the silo has no lease
	StatusStale               // not executed: who calls has a successor, its turn is over
	StatusOverloaded          // not executed: too much waits
	StatusIncompatible        // not executed: the interfaces cannot talk
)

func appendID(b []byte, n protowire.Number, id wire.ID) []byte {
	b = protowire.AppendTag(b, n, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(sizeText(1, id.Kind())+sizeText(2, id.Key())))
	return appendText(appendText(b, 1, id.Kind()), 2, id.Key())
}

// sizeText is what appendText appends.
func sizeText(n protowire.Number, s string) int {
	if s == "" {
		return 0
	}
	return protowire.SizeTag(n) + protowire.SizeBytes(len(s))
}

func appendText(b []byte, n protowire.Number, s string) []byte {
	if s == "" {
		return b
	}
	b = protowire.AppendTag(b, n, protowire.BytesType)
	return protowire.AppendString(b, s)
}

func appendBytes(b []byte, n protowire.Number, m []byte) []byte {
	b = protowire.AppendTag(b, n, protowire.BytesType)
	return protowire.AppendBytes(b, m)
}

func appendUint(b []byte, n protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	b = protowire.AppendTag(b, n, protowire.VarintType)
	return protowire.AppendVarint(b, v)
}

func decodeID(f wire.Field) (wire.ID, error) { return decodeIDLike(f, wire.ID{}) }

// decodeIDLike needs no memory for a key that is the one of like.
func decodeIDLike(f wire.Field, like wire.ID) (wire.ID, error) {
	m, err := f.Bytes()
	if err != nil {
		return wire.ID{}, err
	}
	var kind, key string
	err = wire.EachField(m, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			kind, err = nameOf(f)
		case 2:
			var b []byte
			if b, err = f.Bytes(); string(b) == like.Key() {
				key = like.Key()
			} else {
				key = string(b)
			}
		}
		return err
	})
	return wire.NewID(kind, key), err
}

func appendAttempt(b []byte, n protowire.Number, a commit.Attempt) []byte {
	b, at := beginField(b, n)
	b = appendUint(b, 1, a.ID.Client)
	b = appendUint(b, 2, a.ID.Seq)
	return endField(appendUint(b, 3, uint64(a.N)), at)
}

func decodeAttempt(f wire.Field) (a commit.Attempt, err error) {
	m, err := f.Bytes()
	if err != nil {
		return a, err
	}
	return a, wire.EachField(m, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			a.ID.Client, err = f.Uint()
		case 2:
			a.ID.Seq, err = f.Uint()
		case 3:
			a.N, err = uint32Of(f)
		}
		return err
	})
}

func uint32Of(f wire.Field) (uint32, error) {
	v, err := f.Uint()
	if err == nil && v > 1<<32-1 {
		return 0, f.Errorf("%d does not fit 32 bits", v)
	}
	return uint32(v), err
}

// room is about what the encoding takes: a usual call fits.
func (r *CallRequest) room() int {
	room := 64 + sizeID(r.To) + len(r.Args) + len(r.Coordinator) + len(r.By.Kind)
	if !r.Block.IsPlain() {
		room += 48
	}
	for i := range r.Chain {
		room += 16 + sizeID(r.Chain[i].Grain)
	}
	return room
}

// sizeID is about what appendID appends.
func sizeID(id wire.ID) int { return 6 + len(id.Kind()) + len(id.Key()) }

// Append appends the request's encoding to b.
func (r *CallRequest) Append(b []byte) []byte {
	b = slices.Grow(b, r.room())
	b = appendID(b, 1, r.To)
	b = appendUint(b, 2, uint64(r.Method))
	b = appendBytes(b, 3, r.Args)
	b = appendUint(b, 4, r.Root.Client)
	b = appendUint(b, 5, r.Root.Seq)
	b = appendUint(b, 6, protowire.EncodeBool(r.Retry))
	for _, l := range r.Chain {
		m, at := beginField(b, 7)
		m = appendUint(appendID(m, 1, l.Grain), 2, uint64(l.Call))
		b = endField(appendUint(m, 3, protowire.EncodeBool(l.InBlock)), at)
	}
	if !r.Block.IsPlain() {
		b = appendAttempt(b, 8, r.Block.Attempt)
		b = appendUint(b, 9, uint64(r.Block.Timestamp.Time))
		b = appendUint(b, 10, r.Block.Timestamp.Client)
		b = appendUint(b, 11, r.Block.Timestamp.Seq)
		b = appendText(b, 12, r.Coordinator)
		b = appendUint(b, 18, r.After)
		for _, o := range r.Changes {
			b = appendOperation(b, 19, o)
		}
		b = appendUint(b, 20, r.Changed)
		b = appendUint(b, 25, uint64(r.Mode))
	}
	if r.By.Kind != "" {
		m, at := beginField(b, 13)
		b = endField(AppendGrant(m, r.By), at)
	}
	b = appendUint(b, 14, protowire.EncodeBool(r.Forwarded))
	b = r.Values.Append(b, 15)
	if r.Of.Fingerprint != 0 {
		b = appendInterface(b, 16, r.Of)
	}
	b = appendUint(b, 17, protowire.EncodeBool(r.OneWay))
	b = appendUint(b, 21, uint64(r.Origin))
	b = appendText(b, 22, r.Principal)
	b = appendUint(b, 23, r.Answered)
	if !r.Within.IsZero() {
		b = appendAttempt(b, 24, r.Within)
	}
	if r.Background != nil {
		b = appendUint(appendBackground(b, 26, r.Background), 27, r.Try)
	}
	return b
}

func appendInterface(b []byte, n protowire.Number, i wire.Interface) []byte {
	var m [32]byte
	return appendBytes(b, n, wire.AppendInterface(m[:0], i))
}

// maxChain bounds how many turns may wait for each other in a row.
const maxChain = 256

// DecodeCallRequest decodes a request; Args aliases b.
func DecodeCallRequest(b []byte) (*CallRequest, error) {
	r := new(CallRequest)
	return r, r.Decode(b)
}

// Decode makes r, which is zero, the request that b encodes; Args aliases b.
func (r *CallRequest) Decode(b []byte) error {
	return wire.EachField(b, func(f wire.Field) (err error) {
		var n uint64
		switch f.Number {
		case 1:
			r.To, err = decodeID(f)
		case 2:
			r.Method, err = uint32Of(f)
		case 3:
			r.Args, err = f.Bytes()
		case 4:
			r.Root.Client, err = f.Uint()
		case 5:
			r.Root.Seq, err = f.Uint()
		case 6:
			r.Retry, err = f.Bool()
		case 7:
			if len(r.Chain) == maxChain {
				return f.Errorf("more than %d calls wait for each other", maxChain)
			}
			var l Link
			l, err = decodeLink(f)
			r.Chain = append(r.Chain, l)
		case 8:
			r.Block.Attempt, err = decodeAttempt(f)
		case 9:
			n, err = f.Uint()
			r.Block.Timestamp.Time = int64(n)
		case 10:
			r.Block.Timestamp.Client, err = f.Uint()
		case 11:
			r.Block.Timestamp.Seq, err = f.Uint()
		case 12:
			r.Coordinator, err = nameOf(f)
		case 13:
			var m []byte
			if m, err = f.Bytes(); err == nil {
				r.By, err = DecodeGrant(m)
			}
		case 14:
			r.Forwarded, err = f.Bool()
		case 15:
			if r.Values != nil {
				return f.Errorf("two lists of values")
			}
			r.Values, err = wire.DecodeValues(f)
		case 16:
			r.Of, err = wire.DecodeInterface(f)
		case 17:
			r.OneWay, err = f.Bool()
		case 18:
			r.After, err = f.Uint()
		case 19:
			if len(r.Changes) == passedBytes { // each has a byte at least
				return f.Errorf("more than %d changes", passedBytes)
			}
			if r.Changes, err = wire.Roomy(r.Changes, b, f); err != nil {
				return err
			}
			var o commit.Operation
			o, err = decodeOperation(f)
			r.Changes = append(r.Changes, o)
		case 20:
			r.Changed, err = f.Uint()
		case 21:
			n, err = f.Uint()
			r.Origin = Origin(n)
		case 22:
			r.Principal, err = f.String()
		case 23:
			r.Answered, err = f.Uint()
		case 26:
			if r.Background != nil {
				return f.Errorf("two kinds of background work")
			}
			r.Background, err = decodeBackground(f)
		case 27:
			r.Try, err = f.Uint()
		case 24:
			r.Within, err = decodeAttempt(f)
		case 25:
			n, err = f.Uint()
			r.Mode = Mode(n)
		}
		return err
	})
}

func decodeLink(f wire.Field) (l Link, err error) {
	m, err := f.Bytes()
	if err != nil {
		return l, err
	}
	return l, wire.EachField(m, func(f wire.Field) (err error) {
		var n uint64
		switch f.Number {
		case 1:
			l.Grain, err = decodeID(f)
		case 2:
			n, err = f.Uint()
			l.Call = commit.CallID(n)
		case 3:
			l.InBlock, err = f.Bool()
		}
		return err
	})
}

// room is about what the encoding takes: a usual reply fits.
func (r *CallReply) room() int {
	room := 24 + len(r.Result) + len(r.Error) + len(r.Detail) + len(r.Holder) + len(r.Doomed)
	for i := range r.Record {
		rec := &r.Record[i]
		grain := sizeID(rec.Participant.Grain)
		room += 20 + len(rec.Participant.Node) + grain + len(rec.Reads)*(28+grain)
		for j := range rec.Writes {
			room += 12 + grain + len(rec.Writes[j].Value)
		}
		for j := range rec.Ops {
			room += 16 + sizeID(rec.Ops[j].Variable) + len(rec.Ops[j].Op)
		}
	}
	return room
}

// Append appends the reply's encoding to b.
func (r *CallReply) Append(b []byte) []byte {
	b = slices.Grow(b, r.room())
	b = appendUint(b, 1, uint64(r.Status))
	if len(r.Result) > 0 {
		b = appendBytes(b, 2, r.Result)
	}
	if len(r.Error) > 0 {
		b = appendBytes(b, 3, r.Error)
	}
	b = appendText(b, 4, r.Detail)
	b = appendUint(b, 5, r.Number)
	b = appendText(b, 8, r.Holder)
	for i := range r.Record {
		m, at := beginField(b, 6)
		b = endField(appendRecord(m, &r.Record[i]), at)
	}
	if len(r.Doomed) > 0 {
		b = appendBytes(b, 7, r.Doomed)
	}
	if r.Anywhere {
		b = appendUint(b, 9, 1)
	}
	if r.Refused {
		b = appendUint(b, 11, 1)
	}
	return appendChecks(b, 10, r.Checks)
}

// DecodeCallReply decodes a reply; Result, Error and Doomed alias b.
func DecodeCallReply(b []byte) (r CallReply, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		var n uint64
		switch f.Number {
		case 1:
			n, err = f.Uint()
			r.Status = Status(n)
		case 2:
			r.Result, err = f.Bytes()
		case 3:
			r.Error, err = f.Bytes()
		case 4:
			r.Detail, err = f.String()
		case 5:
			r.Number, err = f.Uint()
		case 6:
			var m []byte
			if m, err = f.Bytes(); err == nil {
				var rec commit.Record
				rec, err = decodeRecord(m)
				r.Record = append(r.Record, rec)
			}
		case 7:
			r.Doomed, err = f.Bytes()
		case 8:
			r.Holder, err = f.String()
		case 9:
			n, err = f.Uint()
			r.Anywhere = n > 0
		case 10:
			r.Checks, err = decodeCheck(f, r.Checks)
		case 11:
			r.Refused, err = f.Bool()
		}
		return err
	})
	return r, err
}
