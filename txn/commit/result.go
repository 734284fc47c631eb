package commit

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the ledger's answers. Ledger.Apply returns one encoded Result for each command of an entry, and the
// proposer decodes them. Results are a part of the ledger's hash, so all replicas must produce the same bytes.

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
	Code     Code    `pb:"1,get=codeOf"`
	Attempt  Attempt `pb:"2,omitzero"`     // the one that committed; for Aborted and Refused: the last that is aborted
	Client   uint64  `pb:"3"`              // the number that a Register gave out
	Stale    []Read  `pb:"4"`              // for Conflict: the keys that had changed, with their current version, in key order
	Reply    []byte  `pb:"5,has=HasReply"` // for Committed and AlreadyCommitted: the kept reply
	HasReply bool
	Reason   string `pb:"6"` // for Invalid
	// After, for Conflict, is the position that a replica must have applied before it prepares the decision's
	// operations again; 0 where that is not what was wrong.
	After uint64 `pb:"7"`
	// Decided, to a Conclude or an Abort, says that the home has committed the attempt with that Sum, and has not settled
	// it. Nothing else commits a prepare.
	Decided bool `pb:"8"`
	// Counted, beside Decided, says that the home has counted the commit in its [Tally].
	Counted bool `pb:"9"`
	// Hashed, beside Counted, says that the commit is in the hash of that tally too.
	Hashed bool `pb:"10"`
}

func invalid(reason string) Result { return Result{Code: Invalid, Reason: reason} }

// The answer to an entry is the byte 1, and then this message.
//
//pb:message Results - 1=results,type=[]Result

// DecodeResults reads what [Ledger.Apply] returned: one result a command of the entry, in order. An
// entry that could not be decoded has one result, Invalid.
func DecodeResults(b []byte) ([]Result, error) { return AppendResults(nil, b) }

// AppendResults is [DecodeResults] into the memory of rs.
func AppendResults(rs []Result, b []byte) ([]Result, error) {
	if len(b) == 0 || b[0] != formatV1 {
		return nil, fmt.Errorf("commit: results: %w: unknown format", errMalformed)
	}

	err := eachField(b[1:], func(f wire.Field) error {
		if f.Number != 1 {
			return unknownField(f)
		}

		_, body := f.Raw()
		rs = append(rs, Result{})
		return takeResult(body, &rs[len(rs)-1])
	})
	if err != nil {
		return nil, fmt.Errorf("commit: results: %w", err)
	}

	return rs, nil
}

// EncodeResults is the inverse of [DecodeResults].
func EncodeResults(rs []Result) []byte { return appendResults(make([]byte, 0, 16+8*len(rs)), rs) }

func appendResults(b []byte, rs []Result) []byte {
	b = append(b, formatV1)
	for i := range rs {
		b = append(protowire.AppendTag(b, 1, protowire.BytesType), 0)
		b = wire.Sealed(putResult(b, &rs[i]), len(b))
	}

	return b
}

func codeOf(f wire.Field) (Code, error) {
	n, _ := f.Raw()
	if n == 0 || n > uint64(Held) {
		return 0, fmt.Errorf("%w: unknown code %d", errMalformed, n)
	}
	return Code(n), nil
}
