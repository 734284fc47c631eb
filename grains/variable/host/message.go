package host

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Hosts and clients communicate through requests and replies, each of which is one message. All operations share the two types,
// so the meaning of a field depends on the operation. The comment of an operation refers to the file that describes its fields.
// The encoders in format_gen.go are generated from the pb tags and directives.

// The operations of a request. Their numbers are part of the protocol.
const (
	opMutate        = 1
	opPrepare       = 2
	opRead          = 3
	opKeys          = 4  // a page of the keys after request.key
	opHashes        = 5  // like opKeys, with hashes
	opFollowing     = 6  // announces the variables of which a silo keeps extra copies: see follow.go
	opDigest        = 7  // the digest of a variable, for a silo that hands it over: see handover.go
	opSendDelta     = 8  // carries the delta that the digest lacks: see handover.go
	opAllHashes     = 9  // a page of the hashes of all variables here, for a new replica: see catchup.go
	opSince         = 10 // the delta that a digest lacks: see replicator_large.go
	opSinceMany     = 11 // like opSince, for many variables of a kind: see catchup.go
	opReplicaHashes = 40 // a page of the hashes of the requester's variables, of all kinds: see catchup_hashes.go

	// These appear only on the wire. They are opMutate and opRead with guarantees, which older builds must refuse instead of
	// ignoring.
	opMutateWith = 12
	opReadWith   = 13

	opCompareHash    = 14 // whether another replica has a different state: see level.go
	opDiffer         = 15 // which of the given variables have different hashes: see exchange.go
	opConfirmStamps  = 16 // confirms that the receiver has the states that a range of session stamps identifies: see session.go
	opBorrow         = 17 // asks for rights to a bounded counter: see rights.go
	opPollChanges    = 18 // the changes to a watched variable after a cursor: see watch_buffer.go
	opMissingChanges = 19 // the changes that a device's state lacks: see subscribers.serveMissingChanges for the fields
	opSubscription   = 20 // opens a subscription to changes, or polls it: see interest_subscriber.go

	opAudit    = 21 // which of the given variables have different checksums: see audit.go
	opAuditOne = 22 // the delta that a digest lacks, and the Summary of the state: see audit.go
	opRepair   = 23 // makes a silo send its whole state to the other silos: see audit.go

	opLost  = 24 // whether the store has lost the state of a stamp: see rollback_progress.go
	opAdmit = 25 // validates the changes of a device, given as items; amount is the timestamp: see admit.go

	opPrefix = 26 // the keys that begin with a prefix: see interest_prefix.go for the fields

	opReadForExport = 27 // opRead that does not wait for the region: see global.go
	opApplied       = 28 // answered once the variables reflect the ledger up to applied: see global.go

	opSendStates = 29 // the states of small variables, as the deltas of items: see handover_transfer.go
)

// maxFollowed bounds the kinds that one silo follows.
const maxFollowed = 1 << 12

// maxListedBy bounds request.listedBy. It is more than the live members that a view can have.
const maxListedBy = 1 << 12

// request is one request to a host.
//
//pb:options decode=decodeRequest wrap=badRequest
type request struct {
	op          uint64   `pb:"1,get=plainOp"`
	kind        string   `pb:"2"`
	key         string   `pb:"3"`
	body        []byte   `pb:"4"` // an operation, a delta or a digest
	incarnation uint64   `pb:"5"` // for opFollowing
	kinds       []string `pb:"6,limit=maxFollowed,bounded"`
	resumed     bool     `pb:"7"`  // usually marks every request of a series except the first
	before      uint64   `pb:"8"`  // for opAllHashes and opSinceMany: the number of the last view before the change
	after       uint64   `pb:"9"`  // the number of the first view after the change; for a level, see viewRange
	pages       bool     `pb:"11"` // for opRead: the reply may be one page of the state
	version     uint64   `pb:"12"` // for opRead: the version of the state of which the reader already has the first from bytes
	from        uint64   `pb:"13"`
	partialRead []byte   `pb:"14"`         // for opRead: an encoded wire.Question, whose result is sent instead of the state
	items       []item   `pb:"15,bounded"` // for opSinceMany: keys and digests
	applied     uint64   `pb:"10"`         // for opMutate, opPrepare, opRead, opKeys and opCompareHash: the ledger position that the replica waits for first

	guarantees `pb:"16=level 17=session 18=stamps,put=wire.AppendStamps,add=addStamp,type=bytes 19=once,max=maxReceipt 20=again 28=validated 35=required 36=redirected 40=grant.Kind 41=grant.Slot 42=grant.Token 43=catchUp"`
	hash       uint64       `pb:"21"`                 // for opCompareHash
	actor      crdt.Actor   `pb:"22"`                 // for opBorrow: the actor that lacks rights
	amount     uint64       `pb:"23"`                 // for opBorrow: how many rights it lacks
	subsets    []view.Share `pb:"24,dec=decodeShare"` // for opFollowing: only these subsets of their kinds are followed

	summarise   bool `pb:"25"` // for opMissingChanges: the reply must have a Summary of the state
	isUntrusted bool `pb:"26"` // for opMutate, opPrepare and opPollChanges: the caller is an untrusted user
	emptied     bool `pb:"27"` // for opPrefix: also list the variables that were written but are empty

	positionOnly bool `pb:"37"` // for opRead: the reply needs no state

	listedBy []string `pb:"44,limit=maxListedBy,bounded"` // for opPrefix: the ids of the silos that all list their keys for the requester
}

func (r request) append(b []byte) []byte {
	switch {
	case r.op == opMutate && r.guarantees.any():
		r.op = opMutateWith
	case r.op == opRead && r.guarantees.any():
		r.op = opReadWith
	}

	r.applied = max(r.applied, r.required) // earlier releases wait only for applied
	return putRequest(b, &r)
}

// plainOp decodes an op, and maps opMutateWith and opReadWith back to opMutate and opRead.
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

// item describes one variable in a request or a reply that covers many.
//
//pb:options decode=decodeItem
type item struct {
	key      string `pb:"1"`
	hash     uint64 `pb:"2,fixed"` // for opHashes and opAllHashes
	digest   []byte `pb:"3"`       // in an opSinceMany request; for opAudit, a checksum
	delta    []byte `pb:"4"`       // in an opSinceMany reply: the delta that the digest lacks
	inChunks bool   `pb:"5"`       // in an opSinceMany reply: the delta is being sent in chunks instead
}

func (i item) size() int { return len(i.key) + len(i.digest) + len(i.delta) + 24 }

// page holds the items of a reply in encoded form. A reply may have tens of thousands of items, which take ten times as much
// memory when they are decoded. A received page is the whole encoded reply, and the method each skips the other fields.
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
	err   error  `pb:"1,write=-,dec=decodeError,type=wire.Error"`
	body  []byte `pb:"2"`
	items page   `pb:"3,put=.append,get=page(b).whole,type=[]Item"`
	more  bool   `pb:"4"`
	// For opRead: the version of the state of which body is a page, or 0 if body is the whole state. For opCompareHash: see
	// target.completeBefore.
	version  uint64 `pb:"6"`
	answered bool   `pb:"7"` // for opRead: body is the result of request.partialRead
	// For opPrepare and opRead: the ledger position that the replica had applied. For opMutate: the position of a global write.
	at uint64 `pb:"5"`
	// For a session: one stamp, or none if the variable is empty. For a global variable: the stamps of the regions.
	stamps  []wire.Stamp `pb:"8,put=wire.AppendStamps,add=addStamp,type=bytes"`
	summary Summary      `pb:"9=Hash 10=Checksum"` // for opMissingChanges and opAuditOne
	// For opCompareHash: the number of the silo's view. For opReplicaHashes and opSinceMany: see consecutiveFrom. Earlier releases
	// send 0.
	view uint64 `pb:"11"`
}

func (r reply) append(b []byte) []byte {
	if r.err != nil {
		return wire.AppendErrorField(b, 1, r.err, refusals)
	}
	return putReply(b, &r)
}

func decodeError(b []byte) (decoded, _ error) { return wire.DecodeError(b, refusals), nil }

// refusals lists the errors that keep their type when they are sent in a reply.
//
//pb:message NoRights crdt.NoRights decode=*decodeNoRights 1=Actor 2=Have 3=Want
//pb:message NotEverywhere wire.NotEverywhere decode=*decodeNotEverywhere 1=Variable 2=Silos,omitempty
var refusals = &wire.ErrorTable{Errors: []wire.ErrorEntry{
	wire.ErrorStruct(1, wire.Codec[*crdt.NoRights]{Append: putNoRights, Decode: decodeNoRights}),
	wire.ErrorStruct(2, wire.Codec[*NotCounted]{Append: putNotCounted, Decode: decodeNotCounted}),
	wire.ErrorStruct(3, wire.Codec[*wire.NotEverywhere]{Append: putNotEverywhere, Decode: decodeNotEverywhere}),
	wire.Sentinel(4, wire.ErrBehind), wire.Sentinel(5, wire.ErrSessionLost), wire.Sentinel(6, errNeverAdmissible),
	wire.Sentinel(7, errOtherEpoch), wire.Sentinel(10, errStaleReplica),
}}

// errorReply is an error that the other silo has sent as its reply.
type errorReply struct{ error }

func (e *errorReply) Unwrap() error { return e.error }

// decodeReply decodes a reply, whose body aliases b. If the reply carries an error, it is returned as an *errorReply.
func decodeReply(b []byte) (r reply, err error) {
	if err := consumeReply(b, &r); err != nil {
		return reply{}, fmt.Errorf("reply of a host of variables: %w", &wire.DecodeFailure{Err: err})
	}
	if r.err != nil {
		return reply{}, &errorReply{r.err}
	}

	return r, nil
}

// isErrorReply reports whether err is the reply of another host, as opposed to a failure to get a reply.
func isErrorReply(err error) bool {
	var e *errorReply
	return errors.As(err, &e)
}
