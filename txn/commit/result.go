package commit

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Code says how the ledger answered a command.
type Code uint8

const (
	// Committed: to a Decision, it is committed now; to an Inquire, the block had committed.
	Committed Code = iota + 1
	// Conflict: a read names a version that is not current. This attempt will never commit.
	Conflict
	// AlreadyCommitted: an attempt of this ID had committed, perhaps this one: see Result.Attempt.
	AlreadyCommitted
	// Refused: the attempt had been aborted before: by a conflict or by an Inquire.
	Refused
	// Forgotten: the ledger does not know any more. It did not commit now; whether it had is not known.
	Forgotten
	// Invalid: the command made no sense or an effect refused it; Result.Reason says why. If it was a
	// Decision of a live client, this attempt will never commit.
	Invalid
	// Aborted: to an Inquire, no attempt up to Result.Attempt has committed or ever will.
	Aborted
	// Done: to a Register (with Result.Client), Confirm, End, Logged, Left or HandIn (with a Handed as Result.Reply).
	Done
	// Held: a prepare is in the way of a Decision or of another Prepare. Nothing was recorded: send it again.
	Held
)

var codeNames = [...]string{"none", "committed", "conflict", "already committed", "refused", "forgotten", "invalid", "aborted", "done", "held"}

func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return fmt.Sprintf("code %d", uint8(c))
}

// AllAttempts is the N of a Result.Attempt where every attempt of an ID is aborted, future ones too.
const AllAttempts = ^uint32(0)

// Result is the ledger's answer to one command.
type Result struct {
	Code     Code
	Attempt  Attempt // the one that committed; for Aborted and Refused: the last that is aborted
	Client   uint64  // the number that a Register gave out
	Stale    []Read  // for Conflict: the keys that had changed, with their current version, in key order
	Reply    []byte  // for Committed and AlreadyCommitted: the kept reply
	HasReply bool
	Reason   string // for Invalid
	// After, for Conflict, is the position that a replica must have applied before it prepares the decision's
	// operations again; 0 where that is not what was wrong.
	After uint64
	// Decided, to a Conclude or an Abort, says that the home has committed the attempt with that Sum, and has not settled
	// it. Nothing else commits a prepare.
	Decided bool
}

// DecodeResults reads what [Ledger.Apply] returned: one result a command of the entry, in order. An
// entry that could not be decoded has one result, Invalid.
func DecodeResults(b []byte) ([]Result, error) { return AppendResults(nil, b) }

// AppendResults is [DecodeResults] into the memory of rs.
func AppendResults(rs []Result, b []byte) ([]Result, error) {
	if len(b) == 0 || b[0] != formatV1 {
		return nil, fmt.Errorf("commit: results: %w: unknown format", errMalformed)
	}
	for b = b[1:]; len(b) > 0; {
		var r Result
		var err error
		n, f, rest, ok := nextField(b)
		switch {
		case !ok:
			err = errMalformed
		case n != 1:
			err = unknownField(n, f)
		default:
			r, err = decodeResult(f.bytes)
		}
		if err != nil {
			return nil, fmt.Errorf("commit: results: %w", err)
		}
		rs, b = append(rs, r), rest
	}
	return rs, nil
}

// EncodeResults is the inverse of [DecodeResults].
func EncodeResults(rs []Result) []byte {
	b := append(make([]byte, 0, 16+8*len(rs)), formatV1)
	for i := range rs {
		b = append(protowire.AppendTag(b, 1, protowire.BytesType), 0)
		b = wire.Sealed(rs[i].append(b), len(b))
	}
	return b
}

func (r *Result) append(b []byte) []byte {
	b = appendNum(b, 1, uint64(r.Code))
	b = appendAttempt(b, 2, r.Attempt)
	b = appendNum(b, 3, r.Client)
	for _, s := range r.Stale {
		b = wire.AppendElement(b, 4, s, appendRead)
	}
	if r.HasReply {
		b = protowire.AppendTag(b, 5, protowire.BytesType)
		b = protowire.AppendBytes(b, r.Reply)
	}
	b = appendBytes(b, 6, []byte(r.Reason))
	return appendNum(appendNum(b, 7, r.After), 8, protowire.EncodeBool(r.Decided))
}

func decodeResult(b []byte) (Result, error) {
	var r Result
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		switch n {
		case 1:
			if f.num == 0 || f.num > uint64(Held) {
				return fmt.Errorf("%w: unknown code %d", errMalformed, f.num)
			}
			r.Code = Code(f.num)
		case 2:
			r.Attempt, err = decodeAttempt(f.bytes)
		case 3:
			r.Client = f.num
		case 4:
			var s Read
			s, err = decodeRead(f.bytes)
			r.Stale = append(r.Stale, s)
		case 5:
			r.Reply, r.HasReply = f.bytes, true
		case 6:
			r.Reason = string(f.bytes)
		case 7:
			r.After = f.num
		case 8:
			r.Decided = f.num != 0
		default:
			err = unknownField(n, f)
		}
		return err
	})
	return r, err
}
