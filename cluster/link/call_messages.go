package link

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the messages of ServiceCalls. A Router (router.go) encodes the CallRequest and reads the CallReply, and the grain
// host (grains/host) answers. Fields with if=v.inTransaction() travel only with a call inside a transaction. "Trusted only from silos"
// means that the receiver does not trust the field in a client's request.

// CallRequest is the wire form of a call to a grain.
//
//pb:options append=*Append grow=v.sizeHint() order=1-12,18-20,25 8=Block.Attempt,if=v.inTransaction() 9=Block.Timestamp.Time,if=v.inTransaction()
//pb:fields 10=Block.Timestamp.Client,if=v.inTransaction() 11=Block.Timestamp.Seq,if=v.inTransaction()
type CallRequest struct {
	To     wire.ID `pb:"1"`
	Method uint32  `pb:"2"`
	Args   []byte  `pb:"3,always"`
	// Root is the id of this call, if it comes from outside any grain. Retry reports whether the call was sent before.
	Root  wire.BlockID `pb:"4=Client 5=Seq"`
	Retry bool         `pb:"6"`
	// Answered means that the caller has the answers to all its calls up to this Seq, among the calls with the Client of Root.
	// The ledger may forget those calls.
	Answered uint64 `pb:"23"`
	// Within identifies the enclosing call from outside any grain, if this call is made during such a call and outside any
	// transaction. Within.N is the last attempt that was made before that outer call was retried. The transactions that this call
	// begins are parts of the outer call.
	Within commit.Attempt `pb:"24,omitzero"`
	// Chain has the turns that wait for this call, outermost first.
	Chain []Link `pb:"7,limit=maxChain"`
	// Block is the transaction in which the call is made, if any. Coordinator is the address of the node on which the transaction
	// began.
	Block       commit.Holder
	Coordinator string `pb:"12,if=v.inTransaction(),get=nameOf"`
	// After and Mode are the fields of the transaction's [Branch].
	After uint64 `pb:"18,if=v.inTransaction()"`
	Mode  Mode   `pb:"25,if=v.inTransaction(),cast"`
	// Changes are the transaction's operations on variables before the call, as far as they are sent along. Changed is the
	// highest Order of all its operations, sent or not.
	Changes []commit.Operation `pb:"19,if=v.inTransaction(),limit=maxInlineBytes,bounded"`
	Changed uint64             `pb:"20,if=v.inTransaction()"`
	// ChangesAt is the caller's address if Changes may be incomplete. ServiceChanges at that address returns the rest to whoever
	// presents ChangesTicket. Trusted only from silos.
	ChangesAt     string `pb:"35,if=v.inTransaction(),get=nameOf"`
	ChangesTicket uint64 `pb:"36,if=v.inTransaction()"`
	// By is the grant (the right to serve a slot, with its fencing token) under which the calling grain was activated. Its Kind is
	// "" if the caller is not a grain. Trusted only from silos.
	By view.Grant `pb:"13,if=len(v.By.Kind)>0"`
	// Forwarded reports whether a silo has forwarded the call. It is not forwarded again.
	Forwarded bool `pb:"14"`
	// Origin is the kind of node that made a forwarded call, and Principal identifies it if it is a client. Trusted only from
	// silos.
	Origin    Origin `pb:"21,cast"`
	Principal string `pb:"22"`
	// Values are the values of the request's context, or nil.
	Values *wire.Values `pb:"15,once,put=.Append,get=wire.DecodeValues,type=wire.Values"`
	// Claims are the login claims of the caller that Values names as the origin, or nil. Trusted only from silos.
	Claims *wire.Claims `pb:"29,once"`
	// Caused reports whether Values have a wire.Cause: a position of ledger 0 after the transaction that caused this background
	// work. CausePosition is that position. Trusted only from silos.
	Caused        bool   `pb:"32"`
	CausePosition uint64 `pb:"33"`
	// OneWay means that the caller waits only until the call has been accepted.
	OneWay bool `pb:"17"`
	// Ordered is set instead of OneWay for a method with //grain:ordered. A silo that does not know the field, or whose build
	// lacks the directive, answers when the method has returned. That keeps the order too.
	Ordered bool `pb:"44"`
	// Of is the interface as the caller knows it, without its Kind. It is zero if the interface is not known.
	Of wire.Interface `pb:"16,if=v.Of.Fingerprint!=0,enc=wire.AppendInterface,get=wire.DecodeInterface,type=bytes"`
	// Background is set for an attempt of background work, and Try then identifies the request for ServiceTries. Trusted only
	// from silos.
	Background *wire.Background `pb:"26,once"`
	Try        uint64           `pb:"27,if=v.Background!=nil"`
	// Series is the Args of that attempt's wire.Series: the arguments of further calls of the same method, which the silo may run
	// next.
	Series [][]byte `pb:"28,limit=256"`
}

//pb:message Claims wire.Claims 1=Name 2=Email 3=Roles,limit=wire.MaxRoles

// Origin is the kind of node that made a call which a silo forwards.
type Origin uint8

// The origins.
const (
	OriginUnsaid Origin = iota // not reported, by a silo of release 0.1
	OriginSilo
	OriginClient
)

// Link is a turn that waits for a call.
type Link struct {
	Grain wire.ID       `pb:"1"`
	Call  commit.CallID `pb:"2"`
	// InBlock reports whether the turn belongs to the call's transaction, or the transaction began in it.
	InBlock bool `pb:"3"`
}

// CallReply answers a CallRequest.
//
//pb:options append=*Append decode=DecodeCallReply grow=v.sizeHint() order=1-5,8,6-9,11
type CallReply struct {
	Status Status          `pb:"1,cast"`
	Result []byte          `pb:"2"`  // for StatusOK
	Error  []byte          `pb:"3"`  // for StatusError, encoded by wire.AppendError
	Detail string          `pb:"4"`  // for the other statuses
	Number uint64          `pb:"5"`  // the membership version of a silo that does not serve the grain
	Holder string          `pb:"8"`  // for StatusNotOwner: where the grain is, in that membership version
	Record []commit.Record `pb:"6"`  // what the call has done in its transaction
	Checks []commit.Check  `pb:"10"` // the call's reads of variables that must still be valid at the commit
	Doomed []byte          `pb:"7"`  // why the transaction cannot commit, encoded by wire.AppendError
	// Anywhere reports whether any silo may serve grains of the kind, as for stateless workers.
	Anywhere bool `pb:"9,cast"`
	// Refused is [Branch.Refused]: an attempt that reads a snapshot has tried to change a state.
	Refused bool `pb:"11"`
	// Passed is the field Passed of the request's wire.Series: how many of its calls succeeded before the last one.
	Passed uint32 `pb:"12"`
	// Effects is what the call has done that its failure does not undo.
	Effects wire.Effects `pb:"13,cast"`
}

// Status describes how a call ended.
type Status uint8

// The statuses.
const (
	StatusOK           Status = iota + 1
	StatusError               // the method returned an error
	StatusNotOwner            // not executed: the grain is at Holder, in membership version Number
	StatusRefused             // not executed
	StatusUnknown             // it is not known whether it ran
	StatusNoKind              // not executed: the silo was not given the kind
	StatusNoMethod            // not executed: the silo's version of the interface has no such method
	StatusCycle               // not executed: it would wait for itself
	StatusReplyLost           // committed before, and the reply was not kept
	StatusResultLost          // it ran; its result is too large to send
	StatusDenied              // not executed: not authorized
	StatusMoving              // not executed: the grain is moving or has no silo, or the silo is behind its membership; retry shortly
	StatusNoLease             // not executed: the silo has no lease
	StatusStale               // not executed: the calling activation has been replaced, so its turn is over
	StatusOverloaded          // not executed: too many calls are waiting
	StatusIncompatible        // not executed: the interfaces are incompatible
)

// inTransaction reports whether the call is made inside a transaction.
func (r *CallRequest) inTransaction() bool { return !r.Block.IsPlain() }

// sizeHint returns the buffer capacity to preallocate for the encoding. It is an estimate that suffices for a typical call.
func (r *CallRequest) sizeHint() int {
	size := 64 + sizeID(r.To) + len(r.Args) + len(r.Coordinator) + len(r.By.Kind)
	if r.inTransaction() {
		size += 48
	}

	for i := range r.Chain {
		size += 16 + sizeID(r.Chain[i].Grain)
	}

	return size
}

// sizeID estimates the size of an id's encoding.
func sizeID(id wire.ID) int { return 6 + len(id.Kind()) + len(id.Key()) }

// maxChain bounds how many turns may wait for each other in a row.
const maxChain = 256

// errLongChain is the cause of a call for which more than maxChain turns would wait. Repeating the call does not help.
var errLongChain = fmt.Errorf("a chain can have at most %d calls that wait for each other. Use a loop, or continue with a one-way or durable call: %w",
	maxChain, errTooLarge)

// CheckChain returns the cause with which a call is refused if that many turns wait for it, or nil.
func CheckChain(waiting int) error {
	if waiting > maxChain {
		return errLongChain
	}

	return nil
}

// DecodeCallRequest decodes a request; Args aliases b.
func DecodeCallRequest(b []byte) (*CallRequest, error) {
	r := new(CallRequest)
	return r, r.Decode(b)
}

// Decode decodes b into r, which must be zero. Args aliases b.
func (r *CallRequest) Decode(b []byte) error { return consumeCallRequest(b, r) }

// sizeHint returns the buffer capacity to preallocate for the encoding. It is an estimate that suffices for a typical reply.
func (r *CallReply) sizeHint() int {
	size := 24 + len(r.Result) + len(r.Error) + len(r.Detail) + len(r.Holder) + len(r.Doomed)
	for i := range r.Record {
		rec := &r.Record[i]
		grain := sizeID(rec.Participant.Grain)
		size += 20 + len(rec.Participant.Node) + grain + len(rec.Reads)*(28+grain)
		for j := range rec.Writes {
			size += 12 + grain + len(rec.Writes[j].Value)
		}

		for j := range rec.Ops {
			size += 16 + sizeID(rec.Ops[j].Variable) + len(rec.Ops[j].Op)
		}
	}

	return size
}
