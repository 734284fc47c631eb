package commit

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// These commands serve clusters with several ledgers. Only silos send them. They are of a form that builds know whose
// [view.Format] is 5.

// Sum is the SHA-256 of a block's whole decision. A client chooses the ids of its calls, and may use one twice. So only an
// attempt's name and its sum together say that a prepare belongs to what a home has committed.
type Sum [32]byte

func (s Sum) append(b []byte) []byte {
	if s == (Sum{}) {
		return b
	}
	return appendBytes(b, 3, s[:])
}

func (s *Sum) decode(f field) error {
	if len(f.bytes) != len(s) {
		return fmt.Errorf("%w: a sum of %d bytes", errMalformed, len(f.bytes))
	}
	*s = Sum(f.bytes)
	return nil
}

// Prepare asks a participant to check its share of a block, and to hold what the share reads and writes until [Finish].
// Done is a vote to commit. Held means to ask again. Any other answer is a vote to abort.
type Prepare struct {
	Share Decision // with the attempt, reads and writes alone
	Home  int      // the ledger that decides
	Sum   Sum
}

// Conclude is the decision of a block whose participants have all voted to commit. It is answered as a [Decision] is. The
// home keeps a commit until it is [Settled], whatever else it forgets.
type Conclude struct {
	Share        Decision // the home's reads and writes, and all else of the block
	Participants []int
	Sum          Sum
}

// Finish tells a participant what the home has answered. It changes nothing if no such attempt is prepared with that sum.
type Finish struct {
	Attempt Attempt
	Commit  bool
	Sum     Sum
}

// Abort records that no attempt up to this one will commit in this ledger, unless one has. It is answered Committed, Aborted
// or Forgotten. Forgotten at its home means that no participant waits for the attempt to commit.
type Abort struct {
	Attempt Attempt
	Parts   bool // a call counts as committed if a part of it has
	// Sum, if not zero, asks for Result.Decided. Bare leaves the kept reply out of the answer.
	Sum  Sum
	Bare bool
}

// Peek is [Abort] without its effect. Where nothing has committed it is answered Done, with the client's highest sequence
// as Result.After.
type Peek struct {
	ID    ID
	Parts bool
}

// Settled says that all participants have finished an attempt.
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

func (c Prepare) body(b []byte) []byte {
	return c.Sum.append(appendLedgers(appendShare(b, c.Share), c.Home))
}
func (c Conclude) body(b []byte) []byte {
	return c.Sum.append(appendLedgers(appendShare(b, c.Share), c.Participants...))
}
func (c Finish) body(b []byte) []byte { return c.Sum.append(appendMarked(b, c.Attempt, c.Commit)) }
func (c Abort) body(b []byte) []byte {
	return appendNum(c.Sum.append(appendMarked(b, c.Attempt, c.Parts)), 4, protowire.EncodeBool(c.Bare))
}
func (c Peek) body(b []byte) []byte    { return appendMarked(b, Attempt{ID: c.ID}, c.Parts) }
func (c Settled) body(b []byte) []byte { return appendMarked(b, c.Attempt, false) }

// ShareOf returns what a command has of a block's decision; the zero Decision if it has nothing.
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

func appendShare(b []byte, d Decision) []byte { return appendBytes(b, 1, d.body(nil)) }

func appendLedgers(b []byte, ledgers ...int) []byte {
	for _, n := range ledgers {
		b = protowire.AppendVarint(protowire.AppendTag(b, 2, protowire.VarintType), uint64(n))
	}
	return b
}

func appendMarked(b []byte, a Attempt, mark bool) []byte {
	return appendNum(appendAttempt(b, 1, a), 2, protowire.EncodeBool(mark))
}

// decodeSpanCommand reads one of the commands above.
func decodeSpanCommand(tag protowire.Number, b []byte, format byte) (Command, error) {
	if tag == tagPrepare || tag == tagConclude {
		share, ledgers, sum, err := decodeShare(b, format)
		switch {
		case err != nil:
			return nil, err
		case tag == tagPrepare && len(ledgers) == 1:
			return Prepare{Share: share, Home: ledgers[0], Sum: sum}, nil
		case tag == tagConclude && len(ledgers) > 0 && !slices.Contains(ledgers, 0):
			return Conclude{Share: share, Participants: ledgers, Sum: sum}, nil
		}
		return nil, fmt.Errorf("%w: command %d with the ledgers %v", errMalformed, tag, ledgers)
	}
	var a Attempt
	var mark, bare bool
	var sum Sum
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		switch n {
		case 1:
			a, err = decodeAttempt(f.bytes)
		case 2:
			mark = f.num != 0
		case 3:
			err = sum.decode(f)
		case 4:
			bare = f.num != 0
		default:
			err = unknownField(n, f)
		}
		return err
	})
	switch tag {
	case tagFinish:
		return Finish{Attempt: a, Commit: mark, Sum: sum}, err
	case tagAbort:
		return Abort{Attempt: a, Parts: mark, Sum: sum, Bare: bare}, err
	case tagPeek:
		return Peek{ID: a.ID, Parts: mark}, err
	}
	return Settled{Attempt: a}, err
}

func decodeShare(b []byte, format byte) (share Decision, ledgers []int, sum Sum, err error) {
	err = eachField(b, func(n protowire.Number, f field) (err error) {
		switch {
		case n == 1:
			share, err = decodeDecision(f.bytes, format)
		case n == 3:
			err = sum.decode(f)
		case n != 2:
			err = unknownField(n, f)
		case f.num > maxLedger || len(ledgers) > 0 && int(f.num) <= ledgers[len(ledgers)-1]:
			err = fmt.Errorf("%w: ledger %d", errMalformed, f.num)
		default:
			ledgers = append(ledgers, int(f.num))
		}
		return err
	})
	return share, ledgers, sum, err
}
