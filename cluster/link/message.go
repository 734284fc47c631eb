package link

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The messages of ServiceCalls. A Router (router.go) encodes the CallRequest and reads the CallReply, and the host of grains
// (grains/host) answers. Fields with if=v.inBlock() travel only with a call inside an atomic block. "Only silos are
// believed" means that the receiver does not trust the field in a client's request.

// CallRequest is a call of a grain as it travels.
//
//pb:options append=*Append grow=v.room() order=1-12,18-20,25 8=Block.Attempt,if=v.inBlock() 9=Block.Timestamp.Time,if=v.inBlock()
//pb:fields 10=Block.Timestamp.Client,if=v.inBlock() 11=Block.Timestamp.Seq,if=v.inBlock()
type CallRequest struct {
	To     wire.ID `pb:"1"`
	Method uint32  `pb:"2"`
	Args   []byte  `pb:"3,always"`
	// Root names the call from outside that this call is, if it is one; Retry says that it was made
	// before.
	Root  wire.BlockID `pb:"4=Client 5=Seq"`
	Retry bool         `pb:"6"`
	// Answered says that the caller has the answers to all its calls up to this Seq, among those with the Client of Root.
	// The ledger may forget those.
	Answered uint64 `pb:"23"`
	// Within names the call from outside in whose course this one is made, outside of any block. N is the last attempt
	// that was made before it was retried. The blocks that this call begins are parts of that one.
	Within commit.Attempt `pb:"24,omitzero"`
	// Chain has the turns that wait for this call, outermost first.
	Chain []Link `pb:"7,limit=maxChain"`
	// Block is the atomic block that the call is made in, if any, and Coordinator the address of the
	// node that it began on.
	Block       commit.Holder
	Coordinator string `pb:"12,if=v.inBlock(),get=nameOf"`
	// After and Mode are those of the block's [Branch].
	After uint64 `pb:"18,if=v.inBlock()"`
	Mode  Mode   `pb:"25,if=v.inBlock(),cast"`
	// Changes is what the block did to variables before the call, as far as it is passed on, and Changed the number of
	// the last of all.
	Changes []commit.Operation `pb:"19,if=v.inBlock(),limit=passedBytes,roomy"`
	Changed uint64             `pb:"20,if=v.inBlock()"`
	// ChangesAt is the caller's address if Changes may be incomplete. ServiceChanges there has the rest, for whoever names
	// ChangesTicket. Only silos are believed.
	ChangesAt     string `pb:"35,if=v.inBlock(),get=nameOf"`
	ChangesTicket uint64 `pb:"36,if=v.inBlock()"`
	// By is the grant of the grain that calls, under which it was activated; its Kind is "" where no grain
	// calls. Only silos are believed.
	By view.Grant `pb:"13,if=len(v.By.Kind)>0"`
	// Forwarded says that a silo has sent the call on: it is not sent on again.
	Forwarded bool `pb:"14"`
	// Origin says who has made a call that was sent on, and Principal which client. Only silos are believed.
	Origin    Origin `pb:"21,cast"`
	Principal string `pb:"22"`
	// Values are the request's, nil for none.
	Values *wire.Values `pb:"15,once,put=.Append,get=wire.DecodeValues,type=wire.Values"`
	// Claims are those of the origin in Values, nil for none. Only silos are believed.
	Claims *wire.Claims `pb:"29,once"`
	// Caused says that Values have a wire.Cause, and CausePosition is its position. Only silos are believed.
	Caused        bool   `pb:"32"`
	CausePosition uint64 `pb:"33"`
	// OneWay says that the caller wants to know that the call was taken in, and no more.
	OneWay bool `pb:"17"`
	// Ordered is set instead of OneWay for a method with //grain:ordered. A silo that does not know the field, or whose build
	// lacks the directive, answers when the method has returned. That keeps the order too.
	Ordered bool `pb:"44"`
	// Of is the interface as the caller knows it, but for its Kind; zero where that is not known.
	Of wire.Interface `pb:"16,if=v.Of.Fingerprint!=0,enc=wire.AppendInterface,get=wire.DecodeInterface,type=bytes"`
	// Background is set for a try of background work, and Try then names the request for ServiceTries. Only silos are believed.
	Background *wire.Background `pb:"26,once"`
	Try        uint64           `pb:"27,if=v.Background!=nil"`
	// Series is the Args of that try's wire.Series.
	Series [][]byte `pb:"28,limit=256"`
}

//pb:message Claims wire.Claims 1=Name 2=Email 3=Roles,limit=wire.MaxRoles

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
	Grain wire.ID       `pb:"1"`
	Call  commit.CallID `pb:"2"`
	// InBlock says that the turn is one of the call's block, or that the block was begun in it.
	InBlock bool `pb:"3"`
}

// CallReply answers a CallRequest.
//
//pb:options append=*Append decode=DecodeCallReply grow=v.room() order=1-5,8,6-9,11
type CallReply struct {
	Status Status          `pb:"1,cast"`
	Result []byte          `pb:"2"`  // of StatusOK
	Error  []byte          `pb:"3"`  // of StatusError, by wire.AppendError
	Detail string          `pb:"4"`  // of the others
	Number uint64          `pb:"5"`  // the view of a silo that does not serve the grain
	Holder string          `pb:"8"`  // of StatusNotOwner: where the grain is, in that view
	Record []commit.Record `pb:"6"`  // what was done in the call's block
	Checks []commit.Check  `pb:"10"` // what it has read of variables, and requires to hold
	Doomed []byte          `pb:"7"`  // why the block cannot commit, by wire.AppendError
	// Anywhere says that each silo serves grains of the kind, of the silo's own choice.
	Anywhere bool `pb:"9,cast"`
	// Refused is [Branch.Refused].
	Refused bool `pb:"11"`
	// Passed is that of the request's wire.Series.
	Passed uint32 `pb:"12"`
	// Effects is what the call has done that its failure does not undo.
	Effects wire.Effects `pb:"13,cast"`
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
	StatusStale               // not executed: the calling activation has been replaced, so its turn is over
	StatusOverloaded          // not executed: too much waits
	StatusIncompatible        // not executed: the interfaces cannot talk
)

func (r *CallRequest) inBlock() bool { return !r.Block.IsPlain() }

// room is about what the encoding takes: a usual call fits.
func (r *CallRequest) room() int {
	room := 64 + sizeID(r.To) + len(r.Args) + len(r.Coordinator) + len(r.By.Kind)
	if r.inBlock() {
		room += 48
	}

	for i := range r.Chain {
		room += 16 + sizeID(r.Chain[i].Grain)
	}

	return room
}

// sizeID is about what the encoding of an id takes.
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

// Decode makes r, which is zero, the request that b encodes; Args aliases b.
func (r *CallRequest) Decode(b []byte) error { return takeCallRequest(b, r) }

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
