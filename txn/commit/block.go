package commit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the coordinator's side of an atomic block, as a state machine that txn/host drives. While an attempt runs,
// Join and Merge collect the records of its participants. Submit turns them into one Decision. Resolved turns the ledger's
// answer into a Verdict, which says what the coordinator does next. An attempt that is doomed (it can no longer commit) ends
// by Abandon.

// Phase is how far an attempt is.
type Phase uint8

const (
	Running   Phase = iota + 1 // calls are made, records come in
	Submitted                  // its decision is on the way; it can be wounded no more
	Asking                     // its outcome was lost; the ledger is to be asked
	Ended                      // its outcome is known
)

// Action is what a coordinator does next.
type Action uint8

const (
	// Answer: the block is committed. Tell the participants, answer with Verdict.Reply if the attempt
	// that committed is not the one that just ran.
	Answer Action = iota + 1
	// Again: this attempt is aborted and another may run: tell the participants, then [Block.Retry].
	Again
	// Fail: the block is aborted for good. Tell the participants, return Verdict.Err.
	Fail
	// Ask: submit Verdict.Inquire and hand its result, or its loss, to [Block.Resolved] or
	// [Block.Lost]. A coordinator that stops asking calls [Block.GiveUp].
	Ask
	// InDoubt: the outcome is unknown. The participants load their states again; return Verdict.Err, an
	// [InDoubtError].
	InDoubt
)

// Verdict is what an outcome means for a block.
type Verdict struct {
	Action    Action
	Committed bool    // whether the attempt that was submitted last committed: what participants are told
	Stale     []Read  // for Again after a conflict: the keys to load again
	After     uint64  // likewise: up to where replicas apply the ledger before they prepare operations again; 0: as they are
	Attempt   Attempt // with Answer: the one that committed
	Reply     []byte  // with Answer: what the log keeps
	HasReply  bool
	Inquire   Inquire // with Ask
	Err       error   // with Again, Fail and InDoubt
}

// Block is a coordinator's bookkeeping of one atomic block over its attempts. It is not safe for
// concurrent use. One attempt at a time: the next begins only when the ledger has said that the one
// before it is aborted, or when it was never submitted.
type Block struct {
	id      ID
	ts      Timestamp
	n       uint32 // the number of the present attempt
	phase   Phase
	doom    error // why this attempt cannot commit
	records Records
	room    [2]Record   // memory for the first records, which saves an allocation
	own     []Operation // on variables, by the block's function itself
	unsure  bool        // the submission's answer was lost: a Forgotten proves nothing

	// Memory for a small decision. Only the first uses it, because a router may still read that one during a later attempt.
	reads     [2]Read
	writes    [2]Write
	ops       [1]Operation
	submitted bool
}

// NewBlock begins a block at its first attempt. Its timestamp is kept until it ends.
func NewBlock(id ID, ts Timestamp) *Block {
	b := &Block{id: id, ts: ts}
	b.begin()
	return b
}

// NewBlockAfter begins a block whose attempts up to n were made by another coordinator of the same ID, and are aborted. n
// must be the answer to an [Inquire] with Past. Otherwise two coordinators could use the same attempt numbers.
func NewBlockAfter(id ID, ts Timestamp, n uint32) *Block {
	return new(Block).Init(id, ts, n)
}

// Init is [NewBlockAfter] in the memory of an unused block. It returns b.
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
	b.doom = nil
	b.unsure = false
	b.records = Records{All: b.room[:0]}
	b.own = nil
}

// Attempt names the attempt that runs.
func (b *Block) Attempt() Attempt { return Attempt{ID: b.id, N: b.n} }

// Holder is what the attempt's calls carry.
func (b *Block) Holder() Holder { return Holder{Attempt: b.Attempt(), Timestamp: b.ts} }

// SetTime gives the block another age, before its attempt makes a call.
func (b *Block) SetTime(nanos int64) { b.ts.Time = nanos }

// Phase says how far the attempt is.
func (b *Block) Phase() Phase { return b.phase }

// Err is why the attempt cannot commit; nil while it can.
func (b *Block) Err() error { return b.doom }

// Join notes that the attempt is about to call a grain, before the call leaves: even one that never
// answers must hear the outcome. Activation may be 0 where it is not known yet.
func (b *Block) Join(p Participant) {
	if r := b.records.Of(p.Grain); r == nil {
		b.records.Add(Record{Participant: p})
	} else if r.Participant.Activation == 0 {
		r.Participant = p
	}
}

// Merge takes in a participant's record of this attempt. The caller must drop records of earlier attempts. Two kinds of
// record doom the attempt: one from another activation of the grain than before, because what the first activation did is
// lost, and one that has seen another version of a state that was read before.
func (b *Block) Merge(rec Record) error {
	if b.phase != Running {
		return b.doom
	}

	b.Join(rec.Participant)
	had := b.records.Of(rec.Participant.Grain)
	switch {
	case had.Participant.Activation == 0 && had.Revision == 0:
		had.Participant = rec.Participant
	case rec.Participant.Activation == 0 && rec.Revision == 0: // another silo has only joined the grain, which then refused the call
	case had.Participant.Activation != rec.Participant.Activation:
		return b.Doom(fmt.Errorf("%w: %v was activated anew in the block's course", ErrContradiction, rec.Participant.Grain))
	}

	// A record has all that its participant has done so far. So a late or repeated revision adds nothing.
	if rec.Revision <= had.Revision {
		return b.doom
	}
	if !rec.Follows(had) {
		return b.Doom(fmt.Errorf("%w: %v has seen another version of what it had read", ErrContradiction, rec.Participant.Grain))
	}

	*had = rec
	return b.doom
}

// Operate notes an operation on a variable by the block itself; those of participants come with their
// records.
func (b *Block) Operate(o Operation) { b.own = append(b.own, o) }

// Doom makes the attempt fail, as when a call inside it has failed and its effects are unknown. It returns the first reason
// that was given, or nil if the attempt is no longer running.
func (b *Block) Doom(err error) error {
	if b.phase != Running {
		return nil
	}

	if b.doom == nil {
		b.doom = err
	}

	return b.doom
}

// Wound dooms attempt a for an older block. After true, the caller must stop a: cancel its context, and tell its
// participants that it is aborted. After false, a is submitted or over, and the caller tells the outcome again to the
// participant that sent the wound.
func (b *Block) Wound(a Attempt) bool {
	if a != b.Attempt() || b.phase != Running {
		return false
	}
	_ = b.Doom(ErrWounded)
	return true
}

// Participants lists all that must be told when the attempt is submitted and when it has ended, in the
// order in which they joined.
func (b *Block) Participants() []Participant {
	ps := make([]Participant, 0, len(b.records.All))
	for i := range b.records.All {
		ps = append(ps, b.records.All[i].Participant)
	}
	return ps
}

// AppendNodes appends the addresses of the participants that are not in nodes yet. If holding is set, it leaves out the
// participants whose locks were released early.
func (b *Block) AppendNodes(nodes []string, holding bool) []string {
	for i := range b.records.All {
		if r := &b.records.All[i]; !(holding && r.Passed) && !slices.Contains(nodes, r.Participant.Node) {
			nodes = append(nodes, r.Participant.Node)
		}
	}

	return nodes
}

// Records returns what the participants of the attempt have done. The caller must not change it.
func (b *Block) Records() []Record { return b.records.All }

// Passed notes that the attempt has released the lock of a grain early: see [Turnstile.Pass].
func (b *Block) Passed(grain wire.ID) { b.records.Pass(grain) }

// Reads lists what the attempt's records have read so far, in no order; a state that two participants
// read is there twice.
func (b *Block) Reads() []Read {
	var reads []Read
	for i := range b.records.All {
		reads = append(reads, b.records.All[i].Reads...)
	}
	return reads
}

// Changes says whether the attempt has changed anything so far.
func (b *Block) Changes() bool {
	return len(b.own) > 0 || slices.ContainsFunc(b.records.All, func(r Record) bool { return len(r.Writes)+len(r.Ops) > 0 })
}

// Submit closes the attempt and returns its decision, with keys in order. From here on it cannot be
// wounded nor cancelled, only waited for. It fails where the attempt is doomed or its records
// contradict each other; then it is not submitted, and [Block.Abandon] follows.
func (b *Block) Submit(reply []byte, hasReply bool) (Decision, error) {
	if b.phase != Running {
		return Decision{}, fmt.Errorf("commit: block %v is not running", b.Attempt())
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
		d.Reads = appendWithRoom(d.Reads, all[i].Reads, len(all))
		d.Writes = appendWithRoom(d.Writes, all[i].Writes, len(all))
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
			_ = b.Doom(fmt.Errorf("%w: %v was written by two", ErrContradiction, key))
		}
	}

	if b.doom != nil {
		return Decision{}, b.doom
	}

	d.Reads, d.Writes, d.Ops = orNil(d.Reads), orNil(d.Writes), orNil(b.appendOperations(d.Ops))
	b.phase = Submitted
	return d, nil
}

// Operations returns those of the attempt and of its participants so far, in the order in which they will be applied.
func (b *Block) Operations() []Operation { return b.appendOperations(nil) }

func (b *Block) appendOperations(ops []Operation) []Operation {
	for i := range b.records.All {
		ops = append(ops, b.records.All[i].Ops...)
	}

	ops = append(ops, b.own...)
	// An older build sets no Order. The operations then stay in the order in which their participants joined.
	if !slices.ContainsFunc(ops, func(o Operation) bool { return o.Order == 0 }) {
		slices.SortStableFunc(ops, func(x, y Operation) int { return cmp.Compare(x.Order, y.Order) })
	}

	return ops
}

func orNil[T any](parts []T) []T {
	if len(parts) == 0 {
		return nil
	}
	return parts
}

// appendWithRoom is append, but gives a nil slice the capacity room first.
func appendWithRoom[T any](to, more []T, room int) []T {
	if to == nil && len(more) > 0 {
		to = make([]T, 0, room)
	}
	return append(to, more...)
}

// Abandon ends an attempt that was not submitted: it was doomed, its function failed, or its caller
// went away. Err is why the block must not run again; nil where it may.
func (b *Block) Abandon(err error) Verdict {
	b.phase = Ended
	if err != nil {
		return Verdict{Action: Fail, Err: err}
	}
	return Verdict{Action: Again, Err: b.doom}
}

// NotSubmitted says that the log surely did not take the decision (not the leader, queue full): the
// same decision may be submitted again, elsewhere or later.
func (b *Block) NotSubmitted() {
	if b.phase == Submitted {
		b.phase = Running
	}
}

// Lost says that the outcome of the submission, or of the inquiry, did not arrive: leadership lost,
// shutdown, time-out, any raw error of the log. That is no failure: the ledger is to be asked. The
// question is about this attempt alone, so that the next can run if it was aborted.
func (b *Block) Lost() Verdict {
	b.phase = Asking
	b.unsure = true
	return Verdict{Action: Ask, Inquire: Inquire{ID: b.id, N: b.n}}
}

// GiveUp ends a block whose outcome could not be learned in time.
func (b *Block) GiveUp(err error) Verdict {
	b.phase = Ended
	return Verdict{Action: InDoubt, Err: &InDoubtError{ID: b.id, Err: err}}
}

// Resolved takes in the ledger's answer to the decision, or to the inquiry after its loss. With Aborted and Refused,
// r.Attempt is the last attempt that the ledger has aborted. A code that is no outcome counts as a lost answer.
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
		// The ledger names the call that this block is a part of, and not the block, if that call has ended.
		if r.Attempt.ID != b.id {
			return Verdict{Action: Fail, Err: ErrCallOver}
		}
		if r.Attempt.N == AllAttempts {
			return Verdict{Action: Fail, Err: ErrRefused}
		}
		if r.Attempt.N > b.n { // the next attempts would be refused too, and those of another may commit
			return b.GiveUp(ErrTakenOver)
		}

		return Verdict{Action: Again, Err: cmp.Or(b.doom, ErrConflict)}
	case Invalid:
		if b.unsure && r.Attempt != b.Attempt() { // the inquiry was not understood: still unknown
			return b.GiveUp(errors.New(r.Reason))
		}
		if why, tooLarge := strings.CutSuffix(r.Reason, wire.ErrTooLarge.Error()); tooLarge {
			return Verdict{Action: Fail, Err: fmt.Errorf("atomic block %v was refused: %s%w", b.id, why, wire.ErrTooLarge)}
		}

		return Verdict{Action: Fail, Err: fmt.Errorf("atomic block %v was refused: %s", b.id, r.Reason)}
	case Forgotten: // after a lost answer, the decision may have committed before the ledger forgot the client
		if b.unsure {
			return b.GiveUp(ErrClientGone)
		}
		return Verdict{Action: Fail, Err: ErrClientGone}
	}

	return b.Lost()
}

// Retry begins the next attempt, after the verdict Again: same ID, same timestamp, next number.
func (b *Block) Retry() Attempt {
	if b.phase != Ended {
		panic("commit: Retry of an attempt that has not ended")
	}
	b.begin()
	return b.Attempt()
}
