package link

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The messages between any node and the leader of a ledger. Leader (leader_client.go, leader_submit.go) sends them. Op selects
// what a request means, and a comment such as "for OpLoad" names the operations that use a field. A decision is the commit record
// of a transaction, and the fields named Cut are for snapshot reads. The leader holds back an entry until the decisions whose
// writes it has read have arrived (leader_submit.go). The unexported methods at the end are hooks for the generated codec.

// LeaderRequest is a request to the leader of a ledger, through ServicePropose.
//
//pb:options append=*Append decode=*DecodeLeaderRequest order=1-4,7-12,16-25
//pb:fields 8=proposals,type=uint64,if=v.Op==OpProposeAll,write=.appendProposals,read=.preallocate
//pb:fields 9=proposed,type=[]bytes,write=-,read=.addProposal 10=proposedLocked,type=[]bytes,write=-,read=.addProposal
type LeaderRequest struct {
	Op LeaderOp `pb:"1,cast"`
	// Locked asks the leader to hold Entry back until the decisions that it depends on have arrived. It is set, for example, for
	// the decision of a transaction that may have read the writes of an undecided transaction, which had released its locks.
	Locked bool `pb:"18,if=v.Op==OpPropose"`
	// Pass asks a silo that is not the leader to forward the request once, because the caller cannot reach the leader.
	Pass bool `pb:"5"`

	Entry []byte          `pb:"2,if=v.Op==OpPropose||v.Op==OpList||v.Op==OpRead,always,copy"` // for OpPropose, OpList and OpRead
	Key   commit.StateKey `pb:"3,if=v.Op==OpLoad||v.Op==OpFollow"`                            // for OpLoad
	Reads []commit.Read   `pb:"4,if=v.Op==OpValidate,bounded"`                                // for OpValidate
	// Checks are validated too. If one does not hold, the reply has the deltas that Copies lack.
	Checks []commit.Check `pb:"16,if=v.Op==OpValidate,bounded"`
	Copies []commit.Check `pb:"17,if=v.Op==OpValidate,bounded"`
	// Ticket, for an OpProposeAll without entries, asks for the outcomes that an earlier reply has left out.
	Ticket uint64 `pb:"13"`
	// Ledger is the number of the target ledger; see view.Ledgers.
	Ledger int    `pb:"6,get=countOf"`
	Follow Cursor `pb:"7,if=v.Op==OpLoad||v.Op==OpFollow,omitzero"` // for OpFollow, which takes the kind and the number of the states from Key
	// Proposals, for OpProposeAll, are 1 to MaxProposals entries.
	Proposals []Proposed
	// Slack is how long Entry may wait at the leader for other entries to share its batch. It travels only with OpProposeAll, as
	// the minimum over all proposals.
	Slack time.Duration `pb:"11,write=-,clamp=MaxSlack"`
	// Forgone, for OpForgo, is the attempt that will not submit a decision.
	Forgone commit.Attempt `pb:"12,if=v.Op==OpForgo"`
	// Cut names a transaction that reads a snapshot (commit.Cut). OpValidate then keeps the current values of Reads for it, and OpLoad
	// answers with the kept value if there is one. Older leaders ignore it.
	Cut commit.ID `pb:"24=Client 25=Seq"`
	// InParts makes OpLoad answer with as much of the value from Offset on as fits into a message. Release 0.5 ignores both
	// fields.
	InParts bool   `pb:"30"`
	Offset  uint64 `pb:"31"`
}

// MaxSlack bounds LeaderRequest.Slack.
const MaxSlack = 5 * time.Millisecond

// Proposed is one entry of a batch. Its fields mean the same as in a LeaderRequest with a single entry.
type Proposed struct {
	Entry  []byte
	Locked bool
	Slack  time.Duration
}

// Outcome is the result of one entry of a batch.
type Outcome struct {
	Status LeaderStatus `pb:"1,cast"`
	Result []byte       `pb:"2"`
	Detail string       `pb:"3"`
}

// Size returns the maximum number of bytes that the outcome adds to a reply.
func (o Outcome) Size() int {
	if size := len(o.Result) + len(o.Detail); size > 0 {
		return size + 20
	}
	return 5
}

var errProposals = fmt.Errorf("a request has %d entries at most", MaxProposals)

// Cursor records how far a reader has followed a feed: the numbered changes of one txn.State of all grains of a kind, which the
// leader of a ledger keeps in memory for indexes.
//
//pb:options 1=Feed 2=Seq 3=Position 4=Began
type Cursor struct {
	Feed, Seq uint64 // the feed's id and the last change received; a leader with another feed starts from the beginning
	Position  uint64 // of the ledger: a leader that is behind it does not answer
	Began     uint64 // the feed's last Seq when it began to send all states; if this or Feed changes, it has started again
}

// LeaderOp is what a LeaderRequest asks for.
type LeaderOp uint8

// The operations.
const (
	OpPropose    LeaderOp = iota + 1 // append an entry, answer with its result
	OpLoad                           // read a transactional state
	OpValidate                       // report whether all reads are current
	OpFollow                         // wait for changes of the states that an index covers
	OpProposeAll                     // OpPropose for several entries; only to a silo that has reported TakesAll
	OpForgo                          // an attempt will submit no decision: release the entries that wait for it. Only for silos

	OpList  LeaderOp = 19 // answer the commit.ListQuery in Entry with a commit.ListPage in Result. Only for silos, from format 6 on
	OpRead  LeaderOp = 32 // answer the ReadRequest in Entry with a ReadReply in Result. Only for silos, if commit.Router.Whole is set
	OpTally LeaderOp = 33 // answer with commit.Tallies (summaries of cross-ledger transactions) in Result. Only for silos, from format 7 on
)

// LeaderReply answers a LeaderRequest.
//
//pb:options append=*Append decode=*DecodeLeaderReply grow=v.sizeHint() order=1,20,14-15,2-9,21,16,24-27,17-19
//pb:fields 14=outcomeCount,type=uint64,write=.appendCount,read=.preallocate
type LeaderReply struct {
	Status  LeaderStatus   `pb:"1,cast"`
	Cut     commit.Moment  `pb:"24,cast"`                                // for OpValidate with Cut
	Left    uint32         `pb:"25,clamp=commit.CutLife.Milliseconds()"` // for OpLoad with Cut: for how many milliseconds the kept value may still be read
	Result  []byte         `pb:"2"`                                      // for OpPropose
	Version commit.Attempt `pb:"3"`                                      // for OpLoad
	Value   []byte         `pb:"4,if=v.Value!=nil,always,copy"`          // for OpLoad; nil if absent
	Stale   []commit.Read  `pb:"5"`                                      // for OpValidate; for OpLoad with Cut, the current version if it is known
	// for OpValidate; for OpLoad with Cut, the position of the snapshot read, if its snapshot has the state
	Since  commit.Since `pb:"16=Pos 17=Changed 18=Missed 19=Deltas"`
	Leader view.SiloID  `pb:"6"` // for LeaderElsewhere; "" if not known
	Addr   string       `pb:"8"` // the address of Leader, which may not be in the membership yet
	Detail string       `pb:"7"`
	// Applied, for OpPropose, is the position of an entry that the leader had applied: this entry or a later one. It is 0 from
	// builds that do not report it.
	Applied uint64 `pb:"9"`
	// Now, for OpPropose, is the leader's clock when it answered, in nanoseconds since the Unix epoch. It is 0 from builds that
	// do not report it.
	Now int64 `pb:"10"`
	// Changes, for OpFollow, are the newest values of states, up to Next. More reports whether further changes follow, without
	// which these may be only a part of a transaction. For OpLoad with InParts, More reports whether the value continues.
	Changes []Change `pb:"11"`
	Next    Cursor   `pb:"12,omitzero"`
	More    bool     `pb:"13"`
	// Outcomes, for OpProposeAll, are in the order of its entries. Applied and Now apply to all of them.
	Outcomes []Outcome `pb:"15,limit=MaxProposals"`
	// TakesAll, for OpPropose, reports whether the silo would accept an OpProposeAll from this caller.
	TakesAll bool `pb:"20"`
	// Ticket, for OpProposeAll, is set if any outcome is LeaderHeld. It is valid for one request.
	Ticket uint64 `pb:"21"`
	// Era, for OpPropose with the changes of a device, is the restore epoch of the ledger at Applied. A new restore epoch begins
	// whenever the ledger may have been rolled back. It is 0 from builds that do not report it.
	Era uint64 `pb:"26"`
	// After, for OpPropose with one commit.Register, which assigns a number to a coordinator, is the Seq after which that
	// coordinator's transaction ids begin. A cluster that has been rolled back, as by a restore, issues the number again, with a
	// greater After.
	After uint64 `pb:"27"`
	// Absence, for OpValidate, is a range of ledger positions in which none of the states was deleted. It is set if the cluster
	// has several ledgers.
	Absence commit.Absence `pb:"28=Floor 29=Pos"`
}

// Change is the new value, or the deletion, of a state of the grain that Key identifies.
type Change struct {
	Key     string `pb:"1"`
	Value   []byte `pb:"2,always,copy"`
	Deleted bool   `pb:"3"`
}

// LeaderStatus is the outcome of a LeaderRequest.
type LeaderStatus uint8

// The statuses.
const (
	LeaderOK        LeaderStatus = iota + 1
	LeaderElsewhere              // not executed: ask Leader
	LeaderRefused                // not executed
	LeaderInDoubt                // an entry may or may not be appended
	LeaderTooLarge               // not executed, and never will be
	LeaderDenied                 // not executed: not authorized
	LeaderHeld                   // only in an Outcome: the entry waits for another entry; ask again with the Ticket
)

// appendProposals appends the number of proposals, their slack, and then the entries in order.
func (r *LeaderRequest) appendProposals(b []byte, n protowire.Number) []byte {
	size := 24
	slack := MaxSlack
	for _, p := range r.Proposals {
		size = size + len(p.Entry) + 5
		slack = min(slack, p.Slack)
	}

	// Field 11 is Slack. An entry is field 9, or field 10 if it is Locked. addProposal reads those.
	b = wire.AppendUint(wire.AppendUint(slices.Grow(b, size), n, uint64(len(r.Proposals))), 11, uint64(slack))
	for _, p := range r.Proposals {
		b = appendBytes(b, 9+protowire.Number(protowire.EncodeBool(p.Locked)), p.Entry)
	}

	return b
}

// preallocate preallocates Proposals for the count in f.
func (r *LeaderRequest) preallocate(f wire.Field) error {
	n, err := f.Uint()
	r.Proposals = slices.Grow(r.Proposals, int(min(n, MaxProposals)))
	return err
}

func (r *LeaderRequest) addProposal(f wire.Field) error {
	if len(r.Proposals) == MaxProposals {
		return errProposals
	}

	entry, err := f.Bytes()
	r.Proposals = append(r.Proposals, Proposed{Entry: entry, Locked: f.Number == 10, Slack: r.Slack})
	return err
}

// sizeHint returns the buffer capacity to preallocate for the encoding. It is an estimate.
func (r *LeaderReply) sizeHint() int {
	size := 32 + len(r.Result) + len(r.Value)
	for _, o := range r.Outcomes {
		size += o.Size()
	}
	return size
}

func (r *LeaderReply) appendCount(b []byte, n protowire.Number) []byte {
	return wire.AppendUint(b, n, uint64(len(r.Outcomes)))
}

// preallocate preallocates Outcomes for the count in f.
func (r *LeaderReply) preallocate(f wire.Field) error {
	n, err := f.Uint()
	r.Outcomes = slices.Grow(r.Outcomes, int(min(n, MaxProposals)))
	return err
}
