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

// LeaderRequest is what is asked of the leader of the log, through ServicePropose.
type LeaderRequest struct {
	Op LeaderOp
	// Locked says that Entry begins with the decision of a block whose locks were released to others.
	Locked bool
	// Pass has a silo that does not lead send the request on, once: who asks cannot reach the leader.
	Pass bool

	Entry []byte          // of OpPropose
	Key   commit.StateKey // of OpLoad
	Reads []commit.Read   // of OpValidate
	// Checks are validated too. If one does not hold, the reply has the deltas that Copies lack.
	Checks, Copies []commit.Check
	// Ticket, of an OpProposeAll without entries, asks for the outcomes that an earlier reply has left out.
	Ticket uint64
	// Ledger is the number of the ledger that is meant; see view.Ledgers.
	Ledger int
	Follow Cursor // of OpFollow, which takes the kind and the number of the states from Key
	// Proposals, of OpProposeAll, are 1 to MaxProposals entries.
	Proposals []Proposed
	// Slack is how long Entry may wait at the leader for others to share its batch. It travels only with OpProposeAll, as
	// the least of all proposals.
	Slack time.Duration
	// Forgone is the attempt of OpForgo.
	Forgone commit.Attempt
	// Cut names a block that reads a commit.Cut. OpValidate then keeps the current values of Reads for it, and OpLoad
	// answers with the kept value if there is one. Older leaders ignore it.
	Cut commit.ID
}

// MaxSlack bounds LeaderRequest.Slack.
const MaxSlack = 5 * time.Millisecond

// Proposed is one entry of several, with what a LeaderRequest says of its own.
type Proposed struct {
	Entry  []byte
	Locked bool
	Slack  time.Duration
}

// Outcome says what became of one entry of several.
type Outcome struct {
	Status LeaderStatus
	Result []byte
	Detail string
}

// Size is the most that the outcome adds to a reply, in bytes.
func (o Outcome) Size() int {
	if size := len(o.Result) + len(o.Detail); size > 0 {
		return size + 20
	}
	return 5
}

func appendOutcome(b []byte, o Outcome) []byte {
	b = appendUint(b, 1, uint64(o.Status))
	if len(o.Result) > 0 {
		b = appendBytes(b, 2, o.Result)
	}
	return appendText(b, 3, o.Detail)
}

func (o *Outcome) decode(f wire.Field) (err error) {
	switch f.Number {
	case 1:
		var n uint64
		n, err = f.Uint()
		o.Status = LeaderStatus(n)
	case 2:
		o.Result, err = f.Bytes()
	case 3:
		o.Detail, err = f.String()
	}
	return err
}

var errProposals = fmt.Errorf("a request has %d entries at most", MaxProposals)

// Cursor says how far somebody has followed some states of a ledger.
type Cursor struct {
	Feed, Seq uint64 // as the leader said last; a leader with another feed begins again
	Position  uint64 // of the ledger: a leader that is behind it does not answer
}

// LeaderOp is what a LeaderRequest asks for.
type LeaderOp uint8

// The operations.
const (
	OpPropose    LeaderOp = iota + 1 // append an entry, answer with its result
	OpLoad                           // read a transactional state
	OpValidate                       // say whether all reads are current
	OpFollow                         // wait for changes of the states that an index shows
	OpProposeAll                     // OpPropose for several entries; only for a silo that has said TakesAll
	OpForgo                          // no decision of an attempt will come: let those go that wait for it. For silos alone
)

// LeaderReply answers a LeaderRequest.
type LeaderReply struct {
	Status  LeaderStatus
	Cut     commit.Moment  // of OpValidate with Cut
	Left    uint32         // of OpLoad with Cut: for how many milliseconds the kept value may still be read
	Result  []byte         // of OpPropose
	Version commit.Attempt // of OpLoad
	Value   []byte         // of OpLoad; nil if never written
	Stale   []commit.Read  // of OpValidate; of OpLoad with Cut, the current version if that is known
	Since   commit.Since   // of OpValidate; of OpLoad with Cut, the position of the cut if that has the state
	Leader  view.SiloID    // of LeaderElsewhere; "" if not known
	Addr    string         // of Leader: it may be in no view yet
	Detail  string
	// Applied, of OpPropose, is the position of an entry that the leader had applied, this one or a later one; 0 from
	// builds that did not say.
	Applied uint64
	// Now, of OpPropose, is the leader's clock when it answered, in nanoseconds since the Unix epoch; 0 from builds that
	// did not say.
	Now int64
	// Changes, of OpFollow, are the newest values of states, up to Next. More says that others follow, without which they
	// may be a part of a block.
	Changes []Change
	Next    Cursor
	More    bool
	// Outcomes, of OpProposeAll, are in the order of its entries. Applied and Now hold for all.
	Outcomes []Outcome
	// TakesAll, of OpPropose, says that the silo would take an OpProposeAll from who has asked.
	TakesAll bool
	// Ticket, of OpProposeAll, is set if any outcome is LeaderHeld. It is good for one request.
	Ticket uint64
	// Era, of OpPropose with the changes of a device, is the era of the ledger at Applied; 0 from builds that did not say.
	Era uint64
	// After, of OpPropose with one commit.Register, is the sequence after which the ids of the new number begin. A cluster that
	// has gone back in time gives the number out again, with a greater After.
	After uint64
}

// Change is the value of a state of the grain with that key.
type Change struct {
	Key   string
	Value []byte
}

func (c Cursor) append(b []byte, n protowire.Number) []byte {
	if c == (Cursor{}) {
		return b
	}
	return appendBytes(b, n, appendUint(appendUint(appendUint(nil, 1, c.Feed), 2, c.Seq), 3, c.Position))
}

func (c *Cursor) decode(f wire.Field) (err error) {
	switch f.Number {
	case 1:
		c.Feed, err = f.Uint()
	case 2:
		c.Seq, err = f.Uint()
	case 3:
		c.Position, err = f.Uint()
	}
	return err
}

func (c *Change) decode(f wire.Field) (err error) {
	switch f.Number {
	case 1:
		c.Key, err = f.String()
	case 2:
		c.Value, err = cloned(f)
	}
	return err
}

// LeaderStatus says what became of a LeaderRequest.
type LeaderStatus uint8

// The statuses.
const (
	LeaderOK        LeaderStatus = iota + 1
	LeaderElsewhere              // not executed: ask Leader
	LeaderRefused                // not executed
	LeaderInDoubt                // an entry may or may not be appended
	LeaderTooLarge               // not executed, and never will be
	LeaderDenied                 // not executed: not authorized
	LeaderHeld                   // of an Outcome: the entry waits for another; ask with the Ticket
)

// Append appends the request's encoding to b.
func (r *LeaderRequest) Append(b []byte) []byte {
	b = appendUint(b, 1, uint64(r.Op))
	switch r.Op {
	case OpPropose:
		b = appendUint(appendBytes(b, 2, r.Entry), 18, protowire.EncodeBool(r.Locked))
	case OpProposeAll:
		size, slack := 24, MaxSlack
		for _, p := range r.Proposals {
			size, slack = size+len(p.Entry)+5, min(slack, p.Slack)
		}
		b = appendUint(appendUint(slices.Grow(b, size), 8, uint64(len(r.Proposals))), 11, uint64(slack))
		for _, p := range r.Proposals {
			b = appendBytes(b, 9+protowire.Number(protowire.EncodeBool(p.Locked)), p.Entry)
		}
	case OpForgo:
		b = appendAttempt(b, 12, r.Forgone)
	case OpLoad, OpFollow:
		b = r.Follow.append(appendKey(b, 3, r.Key), 7)
	case OpValidate:
		for _, read := range r.Reads {
			b = appendBytes(b, 4, appendRead(nil, read))
		}
		b = appendChecks(appendChecks(b, 16, r.Checks), 17, r.Copies)
	}
	b = appendUint(appendUint(b, 24, r.Cut.Client), 25, r.Cut.Seq)
	b = appendUint(b, 5, protowire.EncodeBool(r.Pass))
	return appendUint(appendUint(b, 6, uint64(r.Ledger)), 13, r.Ticket)
}

// DecodeLeaderRequest decodes a request. Its Proposals share the memory of b.
func DecodeLeaderRequest(b []byte) (*LeaderRequest, error) {
	r := &LeaderRequest{}
	return r, wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			var op uint64
			op, err = f.Uint()
			r.Op = LeaderOp(op)
		case 2:
			r.Entry, err = cloned(f)
		case 3:
			r.Key, err = decodeKey(f)
		case 4:
			if r.Reads, err = wire.Roomy(r.Reads, b, f); err != nil {
				return err
			}
			var read commit.Read
			read, err = decodeRead(f)
			r.Reads = append(r.Reads, read)
		case 5:
			r.Pass, err = f.Bool()
		case 13:
			r.Ticket, err = f.Uint()
		case 6:
			r.Ledger, err = countOf(f)
		case 7:
			err = eachFieldOf(f, r.Follow.decode)
		case 8:
			var n uint64
			n, err = f.Uint()
			r.Proposals = slices.Grow(r.Proposals, int(min(n, MaxProposals)))
		case 9, 10:
			if len(r.Proposals) == MaxProposals {
				return errProposals
			}
			p := Proposed{Locked: f.Number == 10, Slack: r.Slack}
			p.Entry, err = f.Bytes()
			r.Proposals = append(r.Proposals, p)
		case 11:
			var slack uint64
			slack, err = f.Uint()
			r.Slack = time.Duration(min(slack, uint64(MaxSlack)))
		case 12:
			r.Forgone, err = decodeAttempt(f)
		case 16:
			if r.Checks, err = wire.Roomy(r.Checks, b, f); err != nil {
				return err
			}
			r.Checks, err = decodeCheck(f, r.Checks)
		case 17:
			if r.Copies, err = wire.Roomy(r.Copies, b, f); err != nil {
				return err
			}
			r.Copies, err = decodeCheck(f, r.Copies)
		case 18:
			r.Locked, err = f.Bool()
		case 24:
			r.Cut.Client, err = f.Uint()
		case 25:
			r.Cut.Seq, err = f.Uint()
		}
		return err
	})
}

// Append appends the reply's encoding to b.
func (r *LeaderReply) Append(b []byte) []byte {
	size := 32 + len(r.Result) + len(r.Value)
	for _, o := range r.Outcomes {
		size += o.Size()
	}
	b = appendUint(slices.Grow(b, size), 1, uint64(r.Status))
	b = appendUint(appendUint(b, 20, protowire.EncodeBool(r.TakesAll)), 14, uint64(len(r.Outcomes)))
	for _, o := range r.Outcomes {
		b = wire.AppendElement(b, 15, o, appendOutcome)
	}
	if len(r.Result) > 0 {
		b = appendBytes(b, 2, r.Result)
	}
	b = appendAttempt(b, 3, r.Version)
	if r.Value != nil {
		b = appendBytes(b, 4, r.Value)
	}
	for _, read := range r.Stale {
		b = appendBytes(b, 5, appendRead(nil, read))
	}
	b = appendText(b, 6, string(r.Leader))
	b = appendText(b, 7, r.Detail)
	b = appendText(b, 8, r.Addr)
	b = appendUint(appendUint(b, 9, r.Applied), 21, r.Ticket)
	b = appendUint(appendUint(b, 16, r.Since.Pos), 24, uint64(r.Cut))
	b = appendUint(appendUint(appendUint(b, 25, uint64(r.Left)), 26, r.Era), 27, r.After)
	b = appendUint(b, 17, protowire.EncodeBool(r.Since.Changed))
	b = appendUint(b, 18, protowire.EncodeBool(r.Since.Missed))
	for _, d := range r.Since.Deltas {
		b = appendOperation(b, 19, commit.Operation{Variable: d.Variable, Op: d.Bytes, At: d.Pos})
	}
	b = appendUint(b, 10, uint64(r.Now))
	for _, c := range r.Changes {
		b = appendBytes(b, 11, appendBytes(appendText(nil, 1, c.Key), 2, c.Value))
	}
	return appendUint(r.Next.append(b, 12), 13, protowire.EncodeBool(r.More))
}

// DecodeLeaderReply decodes a reply.
func DecodeLeaderReply(b []byte) (*LeaderReply, error) {
	r := &LeaderReply{}
	return r, wire.EachField(b, func(f wire.Field) (err error) {
		var n uint64
		var text string
		switch f.Number {
		case 1:
			n, err = f.Uint()
			r.Status = LeaderStatus(n)
		case 2:
			r.Result, err = f.Bytes()
		case 3:
			r.Version, err = decodeAttempt(f)
		case 4:
			r.Value, err = cloned(f)
		case 5:
			var read commit.Read
			read, err = decodeRead(f)
			r.Stale = append(r.Stale, read)
		case 6:
			text, err = f.String()
			r.Leader = view.SiloID(text)
		case 7:
			r.Detail, err = f.String()
		case 8:
			r.Addr, err = f.String()
		case 9:
			r.Applied, err = f.Uint()
		case 10:
			n, err = f.Uint()
			r.Now = int64(n)
		case 11:
			var c Change
			err = eachFieldOf(f, c.decode)
			r.Changes = append(r.Changes, c)
		case 12:
			err = eachFieldOf(f, r.Next.decode)
		case 13:
			r.More, err = f.Bool()
		case 14:
			n, err = f.Uint()
			r.Outcomes = slices.Grow(r.Outcomes, int(min(n, MaxProposals)))
		case 15:
			if len(r.Outcomes) == MaxProposals {
				return errProposals
			}
			var o Outcome
			err = eachFieldOf(f, o.decode)
			r.Outcomes = append(r.Outcomes, o)
		case 21:
			r.Ticket, err = f.Uint()
		case 20:
			r.TakesAll, err = f.Bool()
		case 24:
			n, err = f.Uint()
			r.Cut = commit.Moment(n)
		case 25:
			n, err = f.Uint()
			r.Left = uint32(min(n, uint64(commit.CutLife.Milliseconds())))
		case 26:
			r.Era, err = f.Uint()
		case 27:
			r.After, err = f.Uint()
		case 16:
			r.Since.Pos, err = f.Uint()
		case 17:
			r.Since.Changed, err = f.Bool()
		case 18:
			r.Since.Missed, err = f.Bool()
		case 19:
			var o commit.Operation
			o, err = decodeOperation(f)
			r.Since.Deltas = append(r.Since.Deltas, commit.Delta{Variable: o.Variable, Bytes: o.Op, Pos: o.At})
		}
		return err
	})
}
