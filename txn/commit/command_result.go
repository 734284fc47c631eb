package commit

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the results of commands. Ledger.Apply returns one encoded Result for each command of an entry, and the
// proposer decodes them. Results are included in the ledger's hash, so all replicas must produce the same bytes.

// Code classifies the result of a command.
type Code uint8

const (
	// Committed means, for a Decision, that it has now committed. For an Inquire, it means that the transaction had committed.
	Committed Code = iota + 1
	// Conflict means that a read names a version that is not current. This attempt will never commit.
	Conflict
	// AlreadyCommitted means that an attempt of this ID, possibly this one, had already committed: see Result.Attempt.
	AlreadyCommitted
	// Refused means that the attempt had already been aborted, by a conflict or by an Inquire.
	Refused
	// Forgotten means that the ledger no longer remembers the ID. The attempt did not commit now, and it is unknown whether the
	// transaction committed earlier.
	Forgotten
	// Invalid means that the command was malformed, or that a variable's type refused one of its operations. Result.Reason
	// explains why. If the command was a Decision of a live client, this attempt will never commit.
	Invalid
	// Aborted means, for an Inquire, that no attempt up to Result.Attempt has committed or ever will.
	Aborted
	// Done means that a Register (with Result.Client), Confirm, End, Logged, Left or HandIn was applied. For a HandIn,
	// Result.Reply is the encoded answer to the push ([Handed]).
	Done
	// Held means that a prepared transaction ([Prepare]) blocks a Decision or another Prepare. Nothing was recorded, so send the
	// command again.
	Held
)

var codeNames = [...]string{"none", "committed", "conflict", "already committed", "refused", "forgotten", "invalid", "aborted", "done", "held"}

func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return fmt.Sprintf("code %d", uint8(c))
}

// AllAttempts is the N of a Result.Attempt when every attempt of an ID is aborted, including future ones.
const AllAttempts = ^uint32(0)

// Result is the ledger's answer to one command.
type Result struct {
	Code     Code    `pb:"1,get=codeOf"`
	Attempt  Attempt `pb:"2,omitzero"`     // the attempt that committed; for Aborted and Refused: the last aborted attempt
	Client   uint64  `pb:"3"`              // the number that a Register has assigned
	Stale    []Read  `pb:"4"`              // for Conflict: the keys that had changed, with their current version, in key order
	Reply    []byte  `pb:"5,has=HasReply"` // for Committed and AlreadyCommitted: the stored reply
	HasReply bool
	Reason   string `pb:"6"` // for Invalid
	// After, for Conflict, is the position that a replica must have applied before it prepares the decision's operations again.
	// It is 0 if the conflict had another cause.
	After uint64 `pb:"7"`
	// Decided, for a Conclude or an Abort, is set if the coordinating ledger (the one that decides a two-phase commit) has
	// committed the attempt with that hash of the commit record ([Sum]), and has not yet recorded that all participants have
	// finished it ([Settled]). Nothing else allows a prepare to commit.
	Decided bool `pb:"8"`
	// Counted, together with Decided, is set if the coordinating ledger has counted the commit in its [Tally].
	Counted bool `pb:"9"`
	// Hashed, together with Counted, is set if the commit is also included in the hash of that tally.
	Hashed bool `pb:"10"`
}

// invalid returns an Invalid result. In a result of Apply, reason is included in the ledger's hash, so its wording must not
// change.
func invalid(reason string) Result { return Result{Code: Invalid, Reason: reason} }

// The result of an entry is the byte 1, followed by this message.
//
//pb:message Results - 1=results,type=[]Result

// DecodeResults decodes the return value of [Ledger.Apply]: one result per command of the entry, in order. An entry that could
// not be decoded has a single Invalid result.
func DecodeResults(b []byte) ([]Result, error) { return AppendResults(nil, b) }

// AppendResults is like [DecodeResults], but appends the results to rs.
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
		return consumeResult(body, &rs[len(rs)-1])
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
