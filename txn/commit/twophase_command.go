package commit

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// These are the commands of two-phase commit, for clusters with several ledgers. Router and Recovery send them, and
// twophase_decider.go applies most of them. A branch of a transaction (Share) is the part of its decision that concerns one
// ledger. Only silos send these commands. They require [view.Format] 5.

// Sum is the SHA-256 hash of a transaction's whole decision. A client chooses the ids of its calls, and may use one twice. So
// only the attempt and this hash together prove that a prepare belongs to the transaction that a coordinating ledger has
// committed.
type Sum [32]byte

func decodeSum(f wire.Field) (none Sum, _ error) {
	_, b := f.Raw()
	if len(b) != len(none) {
		return none, fmt.Errorf("%w: a sum of %d bytes", errMalformed, len(b))
	}
	return Sum(b), nil
}

// Prepare asks a participant to check its branch of a transaction, and to lock the states that the branch reads and writes until
// [Finish]. The result Done is a vote to commit. Held means that the command must be sent again. Any other result is a vote to
// abort.
//
//pb:options append=body
type Prepare struct {
	Share Decision `pb:"1,omitempty"` // contains only the attempt, reads and writes
	Home  int      `pb:"2,always"`    // the ledger that decides
	Sum   Sum      `pb:"3,omitzero"`
}

// Conclude is the decision of a transaction whose participants have all voted to commit. It has the same results as a [Decision].
// The coordinating ledger keeps a commit until it is [Settled], regardless of what else it forgets.
//
//pb:options append=body given=decoding
type Conclude struct {
	Share        Decision `pb:"1,omitempty,dec=c.decision"` // the coordinating ledger's reads and writes, and the rest of the decision
	Participants []int    `pb:"2,add=addLedger"`
	Sum          Sum      `pb:"3,omitzero,get=decodeSum"`
	Counted      bool     `pb:"4,known=c.format>=formatV7&&isOne(f)"` // a commit counts in the [Tally] of each participant
	Hashed       bool     `pb:"5,known=c.format>=formatV8&&isOne(f)"` // with Counted: it is also included in the hashes of those tallies
}

// Finish tells a participant the coordinating ledger's result. It changes nothing if the attempt is not prepared with that hash
// (Sum).
//
//pb:options append=body decode=decodeFinish
type Finish struct {
	Attempt Attempt `pb:"1,omitzero"`
	Commit  bool    `pb:"2"`
	Sum     Sum     `pb:"3,omitzero"`
	Counted bool    `pb:"4"` // copied from the coordinating ledger's result
	Hashed  bool    `pb:"5"` // copied from the coordinating ledger's result
}

// Abort records that no attempt up to the given one will commit in this ledger, unless one already has. Its result is Committed,
// Aborted or Forgotten. Forgotten at the coordinating ledger means that no participant is waiting for the attempt to commit.
//
//pb:options append=body decode=decodeAbort
type Abort struct {
	Attempt Attempt `pb:"1,omitzero"`
	Parts   bool    `pb:"2"` // a call counts as committed if a transaction that it caused has committed
	// Sum, if not zero, asks for Result.Decided. Bare omits the stored reply from the result.
	Sum  Sum  `pb:"3,omitzero,get=decodeSum"`
	Bare bool `pb:"4"`
}

// Peek is like [Abort], but records nothing. If nothing has committed, its result is Done, with the client's highest sequence
// number as Result.After.
//
//pb:options append=body
type Peek struct {
	ID    ID   `pb:"1,omitzero"`
	Parts bool `pb:"2"`
}

// Settled records that all participants have finished an attempt.
//
//pb:options append=body 1=Attempt,omitzero
type Settled struct{ Attempt Attempt }

const (
	tagPrepare  = 10
	tagConclude = 11
	tagFinish   = 12
	tagAbort    = 13
	tagPeek     = 14
	tagSettled  = 15

	// maxLedger is the highest number of a ledger that an entry may name.
	maxLedger = 1 << 12
)

func (Prepare) tag() protowire.Number  { return tagPrepare }
func (Conclude) tag() protowire.Number { return tagConclude }
func (Finish) tag() protowire.Number   { return tagFinish }
func (Abort) tag() protowire.Number    { return tagAbort }
func (Peek) tag() protowire.Number     { return tagPeek }
func (Settled) tag() protowire.Number  { return tagSettled }

// ShareOf returns the part of a transaction's decision that a command carries, or the zero Decision if it carries none.
func ShareOf(c Command) Decision {
	switch c := c.(type) {
	case Decision:
		return c
	case Prepare:
		return c.Share
	case Conclude:
		return c.Share
	}

	return Decision{}
}

// decodeTwoPhaseCommand reads one of the commands above. They share field numbers, so each is decoded as a Conclude or an Abort,
// and then converted. It may therefore have any field of that type. From format 8 on, a Finish has a field that an Abort lacks.
func decodeTwoPhaseCommand(tag protowire.Number, b []byte, format byte) (Command, error) {
	if tag == tagFinish && format >= TallyHashFormat {
		return decodeFinish(b)
	}

	if tag == tagPrepare || tag == tagConclude {
		var c Conclude
		err := consumeConclude(b, &c, decoding{format: format})
		ledgers := c.Participants
		switch {
		case err != nil:
			return nil, err
		case tag == tagPrepare && len(ledgers) == 1:
			return Prepare{Share: c.Share, Home: ledgers[0], Sum: c.Sum}, nil
		case tag == tagConclude && len(ledgers) > 0 && !slices.Contains(ledgers, 0):
			return c, nil
		}

		return nil, fmt.Errorf("%w: command %d with the ledgers %v", errMalformed, tag, ledgers)
	}

	a, err := decodeAbort(b)
	switch tag {
	case tagFinish:
		// Commit and Counted have the field numbers of Parts and Bare.
		return Finish{Attempt: a.Attempt, Commit: a.Parts, Sum: a.Sum, Counted: a.Bare && format >= formatV7}, err
	case tagAbort:
		return a, err
	case tagPeek:
		return Peek{ID: a.Attempt.ID, Parts: a.Parts}, err
	}

	return Settled{Attempt: a.Attempt}, err
}

func addLedger(ledgers []int, f wire.Field) ([]int, error) {
	n, _ := f.Raw()
	if n > maxLedger || len(ledgers) > 0 && int(n) <= ledgers[len(ledgers)-1] {
		return nil, fmt.Errorf("%w: ledger %d", errMalformed, n)
	}
	return append(ledgers, int(n)), nil
}
