package commit

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the entries of a ledger's log: the commands for client numbers and silos, the format versions, and the
// encoding of an entry. Coordinators and silos encode entries, and Ledger.Apply decodes them. Other commands are in transaction_types.go
// (Decision), devices_change.go, erase.go, twophase_command.go and regions_command.go. The functions put…, take… and most decode… are
// generated into format_gen.go from the pb tags and directives.

// Command is one request within a log entry: [Register], [Decision], [Inquire], [Confirm], [End], [Logged], [Left], [MarkView],
// [HandIn] or [Erase]. Clusters with several ledgers also use [Prepare] and the other two-phase commit commands, and linked
// regions use [SetRegion] and the other region commands.
type Command interface {
	tag() protowire.Number
	body(b []byte) []byte
}

// An entry of a ledger's log is one byte, its format from 1 to 8, followed by this message. The commands are applied in the order
// in which they are encoded. Format 2 adds Decision.Late, format 3 owners and Decision.Call, format 4 pushes, and format 5
// checks ([Check]), patches ([Diff]) and the commands from 10 on. Format 6 adds groups of changes, deletions and erasures. It also
// refuses an amount that a counter variable cannot hold. Format 7 adds the commands 17 to 21, and format 8 the commands 22 and 23,
// and the hashes of tallies ([Tally]). An entry with a field that its format lacks is Invalid.
//
//pb:message Entry - 1=register,type=[]Register 2=decision,type=[]Decision 3=inquire,type=[]Inquire 4=confirm,type=[]Confirm
//pb:fields 5=end,type=[]End 6=logged,type=[]Logged 7=left,type=[]Left 8=handIn,type=[]HandIn 10=prepare,type=[]Prepare
//pb:fields 11=conclude,type=[]Conclude 12=finish,type=[]Finish 13=abort,type=[]Abort 14=peek,type=[]Peek 15=settled,type=[]Settled
//pb:fields 16=erase,type=[]Erase 17=setRegion,type=[]SetRegion 18=setOther,type=[]SetOther 19=imports,type=[]Import 20=tidy,type=[]bytes
//pb:fields 21=purge,type=[]Purge 22=markView,type=[]MarkView 23=republish,type=[]Republish

// Register requests a new client number. Its result is Done, with the number. A duplicate request wastes a number, but does no
// other harm.
//
//pb:options append=body given=decoding
type Register struct {
	// Owner identifies who may use the number. It requires [view.Format] 3: omit it until all members support that format.
	Owner Owner `pb:"1,omitzero,get=decodeOwner,known=c.format>=formatV3"`
}

// Inquire asks for a transaction's outcome. If the ledger knows no outcome, it first records an abort, so that a decision that is
// still in flight will be refused, and then answers Aborted.
//
//pb:options append=body decode=decodeInquire
type Inquire struct {
	ID ID     `pb:"inline"`
	N  uint32 `pb:"3,get=uint32Of"` // attempts up to N are aborted, and later ones may commit; 0 means all attempts, including future ones
	// Past, if not 0, is for a coordinator that takes over an ID from another coordinator, which may still be running. Instead of
	// the attempts up to N, the ledger then aborts the next Past attempts after the last one that it knows to be aborted. No
	// other caller gets the same Attempt.N in its result. So the attempts after that one (see [NewBlockAfter]) have unique names,
	// as long as no coordinator makes more than Past attempts. With or without Past, a call counts as committed because of a
	// transaction that it caused (Decision.Call) only if N is 0.
	Past uint32 `pb:"4,get=uint32Of"`
}

// Confirm declares that the client no longer needs the results of its sequence numbers up to UpTo. They are Forgotten from then
// on.
//
//pb:options append=body decode=decodeConfirm
type Confirm struct {
	Client uint64 `pb:"1"`
	UpTo   uint64 `pb:"2"`
}

// End declares that a client has terminated. All its ids are Forgotten, and cannot be used for new transactions.
//
//pb:options append=body decode=decodeEnd 1=Client
type End struct{ Client uint64 }

// Logged reports that all replicas of variables on a silo have durably logged every delta that the silo has drained
// ([Ledger.Drain]) from the entries up to Pos. The ledger keeps deltas for a silo from its first Logged on. A silo sends one before
// it hosts any variable, and whenever it starts again, even if it has nothing to report. Positions only increase, and a position
// that is not yet applied is refused as Invalid. The leader sends Logged on behalf of a silo that has handed its variables over to
// other silos, and has no replica of any.
//
//pb:options append=body decode=decodeLogged
type Logged struct {
	Silo string `pb:"1,get=siloNameOf"`
	Pos  uint64 `pb:"2"`
}

// Left reports that a silo no longer hosts variables. The ledger stops keeping deltas for it, even those that it has not logged.
// For a silo that the ledger does not wait for, Left changes nothing.
//
//pb:options append=body decode=decodeLeft 1=Silo,get=siloNameOf
type Left struct{ Silo string }

const (
	// The first byte of every entry is its format, which determines which builds can apply it. Results always have formatV1.
	formatV1 = 1
	formatV2 = 2 // decisions may have Late set
	formatV3 = 3 // client numbers have owners, and decisions name the call that caused them
	formatV4 = 4 // devices push changes
	formatV5 = 5 // decisions have checks and patches, and span ledgers
	formatV6 = 6 // changes of devices have groups, and writes may delete
	formatV7 = 7 // ledgers count the transactions that span them, an erasure drops the reasons of refusals, and regions are linked
	formatV8 = 8 // ledger 0 records membership views (MarkView), and may keep its outbox in its store; tallies have hashes

	newestFormat = formatV8

	tagRegister = 1
	tagDecision = 2
	tagInquire  = 3
	tagConfirm  = 4
	tagEnd      = 5
	tagLogged   = 6
	tagLeft     = 7
	tagPush     = 8

	maxSiloName = 256 // bytes
)

var errMalformed = errors.New("malformed")

// EncodeEntry encodes several commands as one log entry. The commands are applied in order, and their results are returned in the
// same order: see [DecodeResults].
func EncodeEntry(cmds ...Command) []byte {
	size := 24 * len(cmds)
	for _, c := range cmds {
		if d, ok := c.(Decision); ok {
			size += d.sizeHint()
		}
	}

	b := append(make([]byte, 0, 1+size), formatV1)
	for _, c := range cmds {
		b[0] = max(b[0], formatOf(c))
		b = wire.AppendElement(b, c.tag(), c, func(b []byte, c Command) []byte { return c.body(b) })
	}

	return b
}

// EncodeDecision is [EncodeEntry] for a decision followed by c, which is omitted if its UpTo is 0. It allocates only the entry.
func EncodeDecision(d *Decision, c Confirm) []byte {
	b := append(make([]byte, 0, 32+d.sizeHint()), d.format(), tagDecision<<3|byte(protowire.BytesType), 0)
	b = wire.Sealed(putDecision(b, d), len(b))
	if c.UpTo == 0 {
		return b
	}

	b = append(b, tagConfirm<<3|byte(protowire.BytesType), 0)
	return wire.Sealed(c.body(b), len(b))
}

// formatOf returns the oldest entry format that can contain the command.
func formatOf(c Command) byte {
	switch c := c.(type) {
	case Prepare:
		return max(formatV5, c.Share.format())
	case Conclude:
		if c.Hashed {
			return TallyHashFormat
		}
		if c.Counted {
			return formatV7
		}

		return max(formatV5, c.Share.format())
	case Finish:
		if c.Hashed {
			return TallyHashFormat
		}
		if c.Counted {
			return formatV7
		}

		return formatV5
	case Abort, Peek, Settled:
		return formatV5
	case MarkView:
		return MarkFormat
	case Erase:
		if c.Reasons {
			return formatV7
		}
		return formatV6
	case HandIn:
		if c.HasGroup() {
			return formatV6
		}
		return formatV4
	case Register:
		if c.Owner != (Owner{}) {
			return formatV3
		}
	case Decision:
		return c.format()
	}

	return max(formatV1, regionFormatOf(c.tag())) // checks the tag, so that browser builds do not link the region types
}

func (d Decision) format() byte {
	patches := false
	for i := range d.Writes {
		if d.Writes[i].Delete {
			return formatV6
		}
		patches = patches || d.Writes[i].Patch
	}

	switch {
	case len(d.Checks) > 0 || patches:
		return formatV5
	case !d.Call.IsZero():
		return formatV3
	case d.Late:
		return formatV2
	}

	return formatV1
}

// Form returns the format version of an entry. Builds that do not support the format must not apply the entry.
func Form(entry []byte) int {
	if len(entry) == 0 {
		return formatV1
	}
	return int(entry[0])
}

// Known returns an *Unknown for an entry of a format that this build does not know.
func Known(entry []byte) error {
	if len(entry) > 0 && entry[0] > newestFormat {
		return &Unknown{Format: int(entry[0])}
	}
	return nil
}

// DecodeEntry is the inverse of [EncodeEntry]. Its allocations are proportional to the size of b, even for untrusted input. The
// result aliases b.
func DecodeEntry(b []byte) ([]Command, error) { return decodeEntry(b, nil) }

// commandBytes is the memory that is metered for each command in a client's entry, in addition to the command's lists.
const commandBytes = 512

// decodeEntry implements DecodeEntry. If buffers is not nil, it decodes into that reusable memory.
func decodeEntry(b []byte, buffers *scratch) ([]Command, error) {
	if len(b) == 0 || b[0] == 0 {
		return nil, fmt.Errorf("commit: entry: %w: unknown format", errMalformed)
	}
	if err := Known(b); err != nil {
		return nil, fmt.Errorf("commit: entry: %w", err)
	}

	var cmds []Command
	if buffers != nil {
		cmds = buffers.commands[:0]
	}

	err := eachField(b[1:], func(f wire.Field) error {
		_, body := f.Raw()
		c, err := buffers.decodeCommand(f.Number, body, b[0], len(cmds))
		if err != nil {
			return err
		}

		meter.Take(b, 1, commandBytes)
		cmds = append(cmds, c)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("commit: entry: command %d: %w", len(cmds), err)
	}

	return cmds, nil
}

// decodeCommand decodes one command of an entry with the given format. Its error texts become results, and so are included in the
// ledger's hash. All builds that support the format must therefore return the same texts.
func decodeCommand(n protowire.Number, b []byte, format byte) (Command, error) {
	switch n {
	case tagRegister:
		var c Register
		err := consumeRegister(b, &c, decoding{format: format})
		return c, err
	case tagDecision:
		return decoding{format: format}.decision(b)
	case tagInquire:
		return decodeInquire(b)
	case tagConfirm:
		return decodeConfirm(b)
	case tagEnd:
		return decodeEnd(b)
	case tagLogged:
		return decodeLogged(b)
	case tagLeft:
		return decodeLeft(b)
	case tagPush:
		if format >= formatV4 {
			return decoding{format: format}.decodePush(b)
		}
	case tagErase:
		if format >= formatV6 {
			return decodeErase(b)
		}
	case tagMarkView:
		if format >= MarkFormat {
			return decodeMarkView(b)
		}
	case tagPrepare, tagConclude, tagFinish, tagAbort, tagPeek, tagSettled:
		if format >= formatV5 {
			return decodeTwoPhaseCommand(n, b, format)
		}
	}

	if first := regionFormatOf(n); first > 0 && format >= first {
		return decodeRegionCommand(n, b)
	}

	return nil, fmt.Errorf("%w: unknown command %d", errMalformed, n)
}

func (Register) tag() protowire.Number { return tagRegister }
func (Decision) tag() protowire.Number { return tagDecision }
func (Inquire) tag() protowire.Number  { return tagInquire }
func (Confirm) tag() protowire.Number  { return tagConfirm }
func (End) tag() protowire.Number      { return tagEnd }
func (Logged) tag() protowire.Number   { return tagLogged }
func (Left) tag() protowire.Number     { return tagLeft }

// sizeHint estimates the size of the encoded decision, in bytes. The generated encoder calls it to reserve capacity.
func (d Decision) sizeHint() int {
	const overhead = 24 // tags, lengths and numbers of one read, write or operation
	n := 2*overhead + len(d.Reply)
	for _, r := range d.Reads {
		n += overhead + len(r.Key.Grain.Kind()) + len(r.Key.Grain.Key())
	}

	for _, w := range d.Writes {
		n += overhead + len(w.Key.Grain.Kind()) + len(w.Key.Grain.Key()) + len(w.Value)
	}

	for _, o := range d.Ops {
		n += overhead + len(o.Variable.Kind()) + len(o.Variable.Key()) + len(o.Op)
	}

	return n
}

// appendOperation encodes an operation. It omits the position unless Decision.Late is set.
func (d *Decision) appendOperation(b []byte, o Operation) []byte {
	if !d.Late {
		o.At = 0
	}
	return putOperation(b, &o)
}
