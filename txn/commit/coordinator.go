package commit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the coordinator's side of a transaction, as a state machine that txn/host drives. While an attempt runs,
// Join and Merge collect the records of its participants. Submit turns them into one Decision. Resolved turns the ledger's result
// into a Verdict, which tells the coordinator what to do next. A doomed attempt, one that can no longer commit, is ended with
// Abandon.

// Phase is the progress of an attempt.
type Phase uint8

const (
	Running   Phase = iota + 1 // calls are being made and records collected
	Submitted                  // the decision has been sent; the attempt can no longer be wounded
	Asking                     // the outcome was lost, and the ledger must be asked for it
	Ended                      // the outcome is known
)

// Action is what a coordinator does next.
type Action uint8

const (
	// Answer means that the transaction has committed. Notify the participants. If the attempt that committed is not the one that
	// just ran, reply with Verdict.Reply.
	Answer Action = iota + 1
	// Again means that this attempt is aborted and another may run. Notify the participants, then call [Block.Retry].
	Again
	// Fail means that the transaction is aborted permanently. Notify the participants, and return Verdict.Err.
	Fail
	// Ask means that the ledger must be asked. Submit Verdict.Inquire and pass the result to [Block.Resolved], or call
	// [Block.Lost] if no result arrives. A coordinator that stops asking calls [Block.GiveUp].
	Ask
	// InDoubt means that the outcome is unknown. The participants reload their states. Return Verdict.Err, which is an
	// [InDoubtError].
	InDoubt
)

// Verdict tells the coordinator what an outcome means for its transaction.
type Verdict struct {
	Action    Action
	Committed bool    // whether the last submitted attempt committed; this is what participants are told
	Stale     []Read  // for Again after a conflict: the keys to reload
	After     uint64  // for Again: the ledger position that replicas must reach before preparing operations again, or 0
	Attempt   Attempt // for Answer: the attempt that committed
	Reply     []byte  // for Answer: the reply that the ledger has stored
	HasReply  bool
	Inquire   Inquire // for Ask
	Err       error   // for Again, Fail and InDoubt
}

// Block is a coordinator's bookkeeping for one transaction across all its attempts. It is not safe for concurrent use. Only one
// attempt runs at a time: the next begins only when the ledger has reported the previous attempt as aborted, or when the previous
// attempt was never submitted.
type Block struct {
	id            ID
	ts            Timestamp
	n             uint32 // the number of the current attempt
	phase         Phase
	doomErr       error // why this attempt cannot commit
	records       Records
	inlineRecords [2]Record   // backing array for the first records, which saves an allocation
	ownOps        []Operation // operations on variables made by the atomic block itself
	answerLost    bool        // the result of the submission was lost, so Forgotten proves nothing

	// Backing arrays for a small decision. Only the first decision uses them, because a router may still read that decision
	// during a later attempt.
	reads     [2]Read
	writes    [2]Write
	ops       [1]Operation
	submitted bool
}

// NewBlock begins a transaction with its first attempt. The transaction keeps its timestamp until it ends.
func NewBlock(id ID, ts Timestamp) *Block {
	b := &Block{id: id, ts: ts}
	b.begin()
	return b
}

// NewBlockAfter begins a transaction whose attempts up to n were made by another coordinator under the same ID, and are aborted.
// n must come from the result of an [Inquire] with Past. Otherwise two coordinators could use the same attempt numbers.
func NewBlockAfter(id ID, ts Timestamp, n uint32) *Block {
	return new(Block).Init(id, ts, n)
}

// Init is like [NewBlockAfter], but initializes the unused Block b in place. It returns b.
func (b *Block) Init(id ID, ts Timestamp, n uint32) *Block {
	b.id = id
	b.ts = ts
	b.n = n
	b.begin()
	return b
}

func (b *Block) begin() {
	b.n++
	b.phase = Running
	b.doomErr = nil
	b.answerLost = false
	b.records = Records{All: b.inlineRecords[:0]}
	b.ownOps = nil
}

// Attempt returns the current attempt.
func (b *Block) Attempt() Attempt { return Attempt{ID: b.id, N: b.n} }

// Holder returns the identity that the attempt's calls carry.
func (b *Block) Holder() Holder { return Holder{Attempt: b.Attempt(), Timestamp: b.ts} }

// SetTime changes the transaction's timestamp. Call it before the attempt makes any call.
func (b *Block) SetTime(nanos int64) { b.ts.Time = nanos }

// Phase returns the phase of the current attempt.
func (b *Block) Phase() Phase { return b.phase }

// Err returns why the attempt cannot commit, or nil if it still can.
func (b *Block) Err() error { return b.doomErr }

// Join records that the attempt is about to call a grain. Call it before the call is sent, because even a grain that never
// replies must be told the outcome. p.Activation may be 0 if it is not known yet.
func (b *Block) Join(p Participant) {
	if r := b.records.Of(p.Grain); r == nil {
		b.records.Add(Record{Participant: p})
	} else if r.Participant.Activation == 0 {
		r.Participant = p
	}
}

// Merge adds a participant's record for this attempt. The caller must drop records of earlier attempts. Two kinds of record doom
// the attempt. One is a record from a different activation of the grain than before, because the work of the first activation is
// lost. The other is a record that has seen a different version of a state that was read before.
func (b *Block) Merge(rec Record) error {
	if b.phase != Running {
		return b.doomErr
	}

	b.Join(rec.Participant)
	existing := b.records.Of(rec.Participant.Grain)
	switch {
	case existing.Participant.Activation == 0 && existing.Revision == 0:
		existing.Participant = rec.Participant
	case rec.Participant.Activation == 0 && rec.Revision == 0: // a record from another silo that has only called Join for the grain, which refused the call
	case existing.Participant.Activation != rec.Participant.Activation:
		return b.Doom(fmt.Errorf("%w: %v was reactivated during the transaction", ErrContradiction, rec.Participant.Grain))
	}

	// A record contains everything that its participant has done so far, so a late or repeated revision adds nothing.
	if rec.Revision <= existing.Revision {
		return b.doomErr
	}
	if !rec.Follows(existing) {
		return b.Doom(fmt.Errorf("%w: %v has seen another version of what it had read", ErrContradiction, rec.Participant.Grain))
	}

	*existing = rec
	return b.doomErr
}

// Operate records an operation on a variable that the atomic block itself has made. The operations of participants arrive with
// their records.
func (b *Block) Operate(o Operation) { b.ownOps = append(b.ownOps, o) }

// Doom makes the attempt fail, for example when one of its calls has failed with unknown effects. It returns the first reason
// that was given, or nil if the attempt is no longer running.
func (b *Block) Doom(err error) error {
	if b.phase != Running {
		return nil
	}

	if b.doomErr == nil {
		b.doomErr = err
	}

	return b.doomErr
}

// Wound dooms attempt a in favor of an older transaction (wound-wait). If it returns true, the caller must stop the attempt: cancel its
// context, and tell its participants that it is aborted. If it returns false, the attempt is already submitted or over, and the
// caller resends the outcome to the participant that sent the wound.
func (b *Block) Wound(a Attempt) bool {
	if a != b.Attempt() || b.phase != Running {
		return false
	}
	_ = b.Doom(ErrWounded)
	return true
}

// Participants returns the participants in the order in which they joined. They must be notified when the attempt is submitted
// and when it has ended.
func (b *Block) Participants() []Participant {
	participants := make([]Participant, 0, len(b.records.All))
	for i := range b.records.All {
		participants = append(participants, b.records.All[i].Participant)
	}
	return participants
}

// AppendNodes appends the addresses of the participants that are not in nodes yet. If lockedOnly is set, it omits the participants
// whose locks were released early.
func (b *Block) AppendNodes(nodes []string, lockedOnly bool) []string {
	for i := range b.records.All {
		if r := &b.records.All[i]; !(lockedOnly && r.Passed) && !slices.Contains(nodes, r.Participant.Node) {
			nodes = append(nodes, r.Participant.Node)
		}
	}

	return nodes
}

// Records returns what the participants of the attempt have done. The caller must not change it.
func (b *Block) Records() []Record { return b.records.All }

// Passed records that the attempt has released the lock of a grain early: see [Turnstile.Pass].
func (b *Block) Passed(grain wire.ID) { b.records.Pass(grain) }

// Reads returns the reads in the attempt's records so far, in no particular order. A state that two participants have read
// appears twice.
func (b *Block) Reads() []Read {
	var reads []Read
	for i := range b.records.All {
		reads = append(reads, b.records.All[i].Reads...)
	}
	return reads
}

// Changes reports whether the attempt has changed anything so far.
func (b *Block) Changes() bool {
	return len(b.ownOps) > 0 || slices.ContainsFunc(b.records.All, func(r Record) bool { return len(r.Writes)+len(r.Ops) > 0 })
}

// Submit closes the attempt and returns its decision, with reads and writes sorted by key. From then on the attempt can be
// neither wounded nor cancelled, only waited for. Submit fails if the attempt is doomed or its records contradict each other. In
// that case the attempt is not submitted, and the caller calls [Block.Abandon].
func (b *Block) Submit(reply []byte, hasReply bool) (Decision, error) {
	if b.phase != Running {
		return Decision{}, fmt.Errorf("commit: transaction %v is not running", b.Attempt())
	}

	d := Decision{Attempt: b.Attempt(), Reply: reply, HasReply: hasReply}
	all := b.records.All
	if !b.submitted && len(all) <= len(b.reads) {
		d.Reads = b.reads[:0]
		d.Writes = b.writes[:0]
		d.Ops = b.ops[:0]
	}

	b.submitted = true
	for i := range all {
		d.Reads = appendWithCapacity(d.Reads, all[i].Reads, len(all))
		d.Writes = appendWithCapacity(d.Writes, all[i].Writes, len(all))
	}

	slices.SortFunc(d.Reads, func(x, y Read) int { return x.Key.Compare(y.Key) })
	slices.SortFunc(d.Writes, func(x, y Write) int { return x.Key.Compare(y.Key) })
	d.Reads = slices.Compact(d.Reads)
	for i := 1; i < len(d.Reads); i++ {
		if x, y := d.Reads[i-1], d.Reads[i]; x.Key == y.Key {
			_ = b.Doom(fmt.Errorf("%w: %v as %v and as %v", ErrContradiction, x.Key, x.Version, y.Version))
		}
	}

	for i := 1; i < len(d.Writes); i++ {
		if key := d.Writes[i].Key; key == d.Writes[i-1].Key {
			_ = b.Doom(fmt.Errorf("%w: %v was written by two participants", ErrContradiction, key))
		}
	}

	if b.doomErr != nil {
		return Decision{}, b.doomErr
	}

	d.Reads, d.Writes, d.Ops = nilIfEmpty(d.Reads), nilIfEmpty(d.Writes), nilIfEmpty(b.appendOperations(d.Ops))
	b.phase = Submitted
	return d, nil
}

// Operations returns the operations of the attempt and its participants so far, in the order in which they will be applied.
func (b *Block) Operations() []Operation { return b.appendOperations(nil) }

func (b *Block) appendOperations(ops []Operation) []Operation {
	for i := range b.records.All {
		ops = append(ops, b.records.All[i].Ops...)
	}

	ops = append(ops, b.ownOps...)
	// An older build sets no Order. The operations then stay in the order in which their participants joined.
	if !slices.ContainsFunc(ops, func(o Operation) bool { return o.Order == 0 }) {
		slices.SortStableFunc(ops, func(x, y Operation) int { return cmp.Compare(x.Order, y.Order) })
	}

	return ops
}

func nilIfEmpty[T any](parts []T) []T {
	if len(parts) == 0 {
		return nil
	}
	return parts
}

// appendWithCapacity is like append, but first allocates a nil slice with the given capacity.
func appendWithCapacity[T any](dest, elems []T, capacity int) []T {
	if dest == nil && len(elems) > 0 {
		dest = make([]T, 0, capacity)
	}
	return append(dest, elems...)
}

// Abandon ends an attempt that was not submitted, because it was doomed, its function failed, or its caller went away. err is the
// reason why the transaction must not be retried, or nil if it may be.
func (b *Block) Abandon(err error) Verdict {
	b.phase = Ended
	if err != nil {
		return Verdict{Action: Fail, Err: err}
	}
	return Verdict{Action: Again, Err: b.doomErr}
}

// NotSubmitted records that the log definitely did not accept the decision (not the leader, queue full). The same decision may
// then be submitted again, elsewhere or later.
func (b *Block) NotSubmitted() {
	if b.phase == Submitted {
		b.phase = Running
	}
}

// Lost records that the result of the submission, or of the inquiry, did not arrive, for example after a loss of leadership, a
// shutdown, a timeout or any raw error of the log. This does not mean that the attempt failed, so the ledger must be asked. The
// inquiry covers only this attempt, so that the next attempt can run if this one was aborted.
func (b *Block) Lost() Verdict {
	b.phase = Asking
	b.answerLost = true
	return Verdict{Action: Ask, Inquire: Inquire{ID: b.id, N: b.n}}
}

// GiveUp ends a transaction whose outcome could not be determined in time.
func (b *Block) GiveUp(err error) Verdict {
	b.phase = Ended
	return Verdict{Action: InDoubt, Err: &InDoubtError{ID: b.id, Err: err}}
}

// Resolved processes the ledger's result for the decision, or for the inquiry that followed a lost result. For Aborted and
// Refused, r.Attempt is the last attempt that the ledger has aborted. A code that is not an outcome is treated as a lost result.
func (b *Block) Resolved(r Result) Verdict {
	b.phase = Ended
	switch r.Code {
	case Committed, AlreadyCommitted:
		return Verdict{
			Action: Answer, Committed: r.Attempt == b.Attempt(),
			Attempt: r.Attempt, Reply: r.Reply, HasReply: r.HasReply,
		}
	case Conflict:
		return Verdict{Action: Again, Stale: r.Stale, After: r.After, Err: ErrConflict}
	case Aborted, Refused:
		// If the call that caused this transaction has ended, the result names that call instead of the transaction.
		if r.Attempt.ID != b.id {
			return Verdict{Action: Fail, Err: ErrCallOver}
		}
		if r.Attempt.N == AllAttempts {
			return Verdict{Action: Fail, Err: ErrRefused}
		}
		if r.Attempt.N > b.n { // the next attempts would be refused too, and another coordinator's may commit
			return b.GiveUp(ErrTakenOver)
		}

		return Verdict{Action: Again, Err: cmp.Or(b.doomErr, ErrConflict)}
	case Invalid:
		if b.answerLost && r.Attempt != b.Attempt() { // the inquiry was rejected, so the outcome is still unknown
			return b.GiveUp(errors.New(r.Reason))
		}
		if reasonPrefix, tooLarge := strings.CutSuffix(r.Reason, wire.ErrTooLarge.Error()); tooLarge {
			return Verdict{Action: Fail, Err: fmt.Errorf("transaction %v was refused: %s%w", b.id, reasonPrefix, wire.ErrTooLarge)}
		}

		return Verdict{Action: Fail, Err: fmt.Errorf("transaction %v was refused: %s", b.id, r.Reason)}
	case Forgotten: // after a lost result, the decision may have committed before the ledger forgot the client
		if b.answerLost {
			return b.GiveUp(ErrClientGone)
		}
		return Verdict{Action: Fail, Err: ErrClientGone}
	}

	return b.Lost()
}

// Retry begins the next attempt after the action Again. It has the same ID and timestamp, and the next number.
func (b *Block) Retry() Attempt {
	if b.phase != Ended {
		panic("commit: Retry of an attempt that has not ended")
	}
	b.begin()
	return b.Attempt()
}
