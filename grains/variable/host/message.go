package host

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Hosts and clients talk by requests and replies, each one message. All operations share the two types, so the meaning of a
// field depends on the operation. The file that an operation's comment names says which fields it uses. The pb tags and
// directives generate the encoders in format_gen.go.

// What a request asks for. Numbers are part of the protocol.
const (
	opMutate    = 1
	opPrepare   = 2
	opRead      = 3
	opKeys      = 4 // a page, of keys after request.key
	opHashes    = 5 // likewise
	opFollowing = 6
	opDigest    = 7  // for a silo that hands a variable over: see handover.go
	opTake      = 8  // likewise: what the digest lacks
	opAll       = 9  // a page of hashes of all that is here, for a new replica: see newcomer.go
	opSince     = 10 // likewise: what the digest lacks
	opSinceMany = 11 // likewise, of many variables of a kind
	opShared    = 40 // likewise: a page of hashes of the asker's share, of all kinds: see shared.go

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

	opPrefix = 26 // amount keys that begin with key, from body on; version and from as in opLacks, or 0: see prefix.go

	opReadNow = 27 // opRead that does not wait for the region: see global.go
	opApplied = 28 // answered when the variables show the ledger up to applied; likewise

	opTakeMany = 29 // the states of small variables, as the deltas of items: see transfer.go
)

// maxFollowed bounds the kinds that one silo follows.
const maxFollowed = 1 << 12

// request is one request to a host.
//
//pb:options decode=decodeRequest wrap=badRequest
type request struct {
	op          uint64   `pb:"1,get=plainOp"`
	kind        string   `pb:"2"`
	key         string   `pb:"3"`
	body        []byte   `pb:"4"` // an operation, a delta or a digest
	incarnation uint64   `pb:"5"` // of opFollowing
	kinds       []string `pb:"6,limit=maxFollowed,roomy"`
	resumed     bool     `pb:"7"`
	before      uint64   `pb:"8"`  // of opAll and opSinceMany: the number of the last view before the change,
	after       uint64   `pb:"9"`  // and of the first after it; for a level, see viewRange
	pages       bool     `pb:"11"` // of opRead: the answer may be a part of the state
	version     uint64   `pb:"12"` // likewise: of which the reader has the first bytes, and how many
	from        uint64   `pb:"13"`
	question    []byte   `pb:"14"`       // of opRead: to be answered in place of sending the state
	items       []item   `pb:"15,roomy"` // of opSinceMany: keys and digests
	applied     uint64   `pb:"10"`       // of opMutate, opPrepare, opRead, opKeys, opConsult: the position of the ledger that the replica has applied first

	demands `pb:"16=level 17=session 18=stamps,put=wire.AppendStamps,add=addStamp,type=bytes 19=once,max=maxReceipt 20=again 28=validated 35=required 36=redirected 40=grant.Kind 41=grant.Slot 42=grant.Token 43=catchUp"`
	hash    uint64       `pb:"21"`                 // of opConsult
	actor   crdt.Actor   `pb:"22"`                 // of opBorrow: who lacks
	amount  uint64       `pb:"23"`                 // that many rights
	shares  []view.Share `pb:"24,dec=decodeShare"` // of opFollowing: of their kinds, no more is followed

	summarise bool `pb:"25"` // of opLacks
	stranger  bool `pb:"26"` // of opMutate, opPrepare and opTail: the caller is not trusted
	emptied   bool `pb:"27"` // of opPrefix: also list the variables that were written, and hold nothing

	positionOnly bool `pb:"37"` // of opRead: the reply needs no state
}

func (r request) append(b []byte) []byte {
	switch {
	case r.op == opMutate && r.demands.any():
		r.op = opMutateWith
	case r.op == opRead && r.demands.any():
		r.op = opReadWith
	}
	r.applied = max(r.applied, r.required) // earlier releases wait only for this one
	return putRequest(b, &r)
}

// plainOp undoes what append does to an op.
func plainOp(f wire.Field) (uint64, error) {
	op, err := f.Uint()
	switch op {
	case opMutateWith:
		op = opMutate
	case opReadWith:
		op = opRead
	}
	return op, err
}

func badRequest(err error) error {
	return fmt.Errorf("request to a host of variables: %w", &wire.DecodeFailure{Err: err})
}

func addStamp(all []wire.Stamp, f wire.Field) ([]wire.Stamp, error) { return wire.DecodeStamp(f, all) }

// item is one variable of many.
//
//pb:options decode=decodeItem
type item struct {
	key    string `pb:"1"`
	hash   uint64 `pb:"2,fixed"` // of opHashes and opAll
	digest []byte `pb:"3"`       // asked by opSinceMany; of opAudit, a checksum
	delta  []byte `pb:"4"`       // answered to it: what the digest lacks
	coming bool   `pb:"5"`       // likewise: that is brought in pieces
}

func (i item) size() int { return len(i.key) + len(i.digest) + len(i.delta) + 24 }

// page is the items of a reply, still encoded. A reply may have tens of thousands, and decoded they take ten times the
// memory. A received page is the whole encoded reply, and each skips its other fields.
type page []byte

const itemsField = 3

func (p page) with(i item) page {
	return wire.AppendElement(p, itemsField, i, func(b []byte, i item) []byte { return putItem(b, &i) })
}

func (p page) append(b []byte, _ protowire.Number) []byte { return append(b, p...) }

// whole is the decoder of reply.items: it returns p, which is the whole encoded reply.
func (p page) whole(wire.Field) (page, error) { return p, nil }

func (p page) each(f func(item)) error {
	err := wire.EachField(p, func(field wire.Field) error {
		if field.Number != itemsField {
			return nil
		}
		i, err := wire.DecodeMessage(field, decodeItem)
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

// reply answers a request.
type reply struct {
	err      error        `pb:"1,write=-,dec=decodeError,type=wire.Error"`
	body     []byte       `pb:"2"`
	items    page         `pb:"3,put=.append,get=page(b).whole,type=[]Item"`
	more     bool         `pb:"4"`
	version  uint64       `pb:"6"`                                               // of opRead: of the state of which body is a page; 0 where it is the whole state. Of opConsult: see baseView
	answered bool         `pb:"7"`                                               // of opRead: body is the answer to the question
	at       uint64       `pb:"5"`                                               // of opPrepare and opRead: the position of the ledger that the replica had applied; of opMutate, that of a global write
	stamps   []wire.Stamp `pb:"8,put=wire.AppendStamps,add=addStamp,type=bytes"` // for a session: one, or none if the variable is empty; for a global variable, those of the regions
	summary  Summary      `pb:"9=Hash 10=Checksum"`                              // of opLacks and opAuditOne
	view     uint64       `pb:"11"`                                              // of opConsult: the number of the silo's view. Of opShared and opSinceMany: see consecutiveFrom. 0 from earlier releases
}

func (r reply) append(b []byte) []byte {
	if r.err != nil {
		return wire.AppendErrorField(b, 1, r.err, refusals)
	}
	return putReply(b, &r)
}

func decodeError(b []byte) (said, _ error) { return wire.DecodeError(b, refusals), nil }

// refusals are the errors of operations that keep their type on the way.
//
//pb:message NoRights crdt.NoRights decode=*decodeNoRights 1=Actor 2=Have 3=Want
//pb:message NotEverywhere wire.NotEverywhere decode=*decodeNotEverywhere 1=Variable 2=Silos,omitempty
var refusals = &wire.ErrorTable{Errors: []wire.ErrorEntry{
	wire.ErrorStruct(1, wire.Codec[*crdt.NoRights]{Append: putNoRights, Decode: decodeNoRights}),
	wire.ErrorStruct(2, wire.Codec[*NotCounted]{Append: putNotCounted, Decode: decodeNotCounted}),
	wire.ErrorStruct(3, wire.Codec[*wire.NotEverywhere]{Append: putNotEverywhere, Decode: decodeNotEverywhere}),
	wire.Sentinel(4, wire.ErrBehind), wire.Sentinel(5, wire.ErrSessionLost), wire.Sentinel(6, errHopeless),
	wire.Sentinel(7, errOtherEpoch), wire.Sentinel(10, errStaleReplica),
}}

// errorReply is an error that the other side answered with.
type errorReply struct{ error }

func (e *errorReply) Unwrap() error { return e.error }

// decodeReply decodes a reply; its body aliases b. The error is an *errorReply if it is what the reply
// says.
func decodeReply(b []byte) (r reply, err error) {
	if err := takeReply(b, &r); err != nil {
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
