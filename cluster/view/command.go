package view

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines the commands of the membership log and their encoding. Silos and the Lead propose commands, and
// Registry.Apply executes them on every silo. Decoders re-encode what they have read and compare the bytes, so each entry has
// exactly one encoding. The code for individual commands is generated from the pb directives, into format_gen.go.
//
// A Keeper is the membership state machine of one silo, and the Lead is that of the log's leader. A token is a slot's fencing
// token, and a slot's target is the member that should hold it. A slot is sealed when no new turn may start in it. A pool is a
// set of kinds that the same members host, and has its own slots.

// Command is one operation in an entry of the membership log: [Join], [Ready], [Leave], [Left], [Renew], [Release], [Remove],
// [Promote], [Demote], [Steer], [Gather], [Absent] or [Relocate].
type Command interface {
	tag() protowire.Number
	append(b []byte) []byte
}

type (
	// Join admits an incarnation, which becomes Joining. [NewJoin] creates a Join. The member's State, Voter and Since are
	// ignored. The outcome is Outdated if the store has already had this incarnation or a later one. It is Occupied while an
	// earlier incarnation is still a member and must first be removed. It is Full if there are too many members.
	//
	//pb:options append=append decode=decodeJoin check=.Member.check 1=Member.ID,max=maxName 2=Member.Incarnation
	//pb:fields 3=Member.Addr 4=Member.Kinds 5=Member.Labels 6=Member.Versions
	Join struct{ Member Member }
	// Ready announces that an incarnation serves from now on: it changes from Joining to Active.
	//
	//pb:options append=append decode=decodeReady 1=Run.ID,max=maxName 2=Run.Incarnation
	Ready struct{ Run Run }
	// Leave announces that an incarnation wants to stop: it becomes Leaving and gets no more slots.
	//
	//pb:options append=append decode=decodeLeave 1=Run.ID,max=maxName 2=Run.Incarnation
	Leave struct{ Run Run }
	// Left announces that an incarnation has stopped serving: it becomes Dead. The outcome is Holding while it holds a slot.
	//
	//pb:options append=append decode=decodeLeft 1=Run.ID,max=maxName 2=Run.Incarnation
	Left struct{ Run Run }
	// Renew renews leases. A renewal takes effect if its incarnation is a live member and its timestamp (Renewal.Mark) is greater
	// than that member's last one. Renew does not create a new view.
	//
	//pb:options append=append decode=decodeRenew 1=Renewals,limit=maxMembers
	Renew struct{ Renewals []Renewal }
	// Release gives up slots. It skips slots that the incarnation does not hold under the given token. A Release from a Keeper
	// also skips slots whose targets have changed since they were sealed. The outcome is Outdated if all slots are skipped.
	//
	//pb:options append=append decode=decodeRelease
	Release struct {
		Run  Run    `pb:"inline"`
		Pool uint64 `pb:"3"`
		// Held is sorted by slot. Each element is encoded as two varints: the distance from the previous slot (from -1 for the
		// first), and the token.
		Held []Held `pb:"4,type=bytes,put=appendHeld,add=addHeld"`

		// targets lists the target that each slot in Held must still have. If it is empty, the slots are released whatever their
		// targets are.
		targets []memberNumber `pb:"5,limit=Slots"`
	}
	// Remove ends an incarnation that no longer renews its lease. The incarnation becomes Dead, and its slots go to their
	// targets. The outcome is Renewed if the timestamp of its last renewal is not Mark, which means that it has renewed since the
	// leader decided to remove it.
	//
	//pb:options append=append decode=decodeRemove
	Remove struct {
		Run  Run    `pb:"inline"`
		Mark uint64 `pb:"3"`
	}
	// Promote reports that a store has become a voter of the membership log.
	//
	//pb:options append=append decode=decodePromote 1=ID,max=maxName
	Promote struct{ ID SiloID }
	// Demote reports that a store is no longer a voter.
	//
	//pb:options append=append decode=decodeDemote 1=ID,max=maxName
	Demote struct{ ID SiloID }
)

// A log entry is the byte 1 followed by this message. Its commands are applied in the order in which they are encoded. A
// snapshot, a table, a probe and a vote also begin with that byte. All fields are written, even zeros, and decoders accept no
// other encoding.
//
//pb:message Entry - 1=join,type=[]Join 2=ready,type=[]Ready 3=leave,type=[]Leave 4=left,type=[]Left 5=renew,type=[]Renew
//pb:fields 6=release,type=[]Release 7=remove,type=[]Remove 8=promote,type=[]Promote 9=demote,type=[]Demote 10=steer,type=[]Steer
//pb:fields 11=gather,type=[]Gather 12=absent,type=[]Absent 13=relocate,type=[]Relocate
//pb:package always unknown=unknownField

// NewJoin returns the Join for a member, with the member's lists sorted. It returns an error if the member is invalid.
func NewJoin(m Member) (Join, error) {
	m, err := m.normalize()
	return Join{m}, err
}

// Renewal is a silo's request to renew its lease. Mark is the reading of the silo's own clock at the time of the request, in
// nanoseconds and at least 1. The silo reads the timestamp back from the logged entry, and counts its lease from that time.
type Renewal struct {
	Run  Run    `pb:"inline"`
	Mark uint64 `pb:"3"`
}

// Held is a slot with the token under which it is held.
type Held struct {
	Slot  int
	Token uint64
}

// Outcome is the result of applying a command.
type Outcome uint8

const (
	Done     Outcome = iota + 1 // the command took effect
	Already                     // the requested state already held
	Unknown                     // the incarnation is not a live member
	Outdated                    // the incarnation, or the token, is not the newest
	Occupied                    // an earlier incarnation of the store is still a member
	Holding                     // the incarnation still holds slots
	Renewed                     // the incarnation has renewed its lease in the meantime
	Full                        // the cluster has the maximum number of members
)

func (o Outcome) String() string {
	names := [...]string{
		"", "done", "already so", "no such member", "outdated", "occupied by an earlier run", "still holding slots", "renewed meanwhile", "full",
	}
	if int(o) < len(names) && o > 0 {
		return names[o]
	}

	return fmt.Sprintf("Outcome(%d)", uint8(o))
}

// Result encodes the outcomes, one byte each, as the response to the proposer of the entry.
func (a Applied) Result() []byte {
	b := make([]byte, len(a.Outcomes))
	for i, o := range a.Outcomes {
		b[i] = byte(o)
	}
	return b
}

// DecodeResult is the inverse of [Applied.Result]. Errors match [ErrMalformed].
func DecodeResult(b []byte) ([]Outcome, error) {
	outcomes := make([]Outcome, len(b))
	for i, o := range b {
		if o < byte(Done) || o > byte(Full) {
			return nil, fmt.Errorf("membership: result: %w: unknown outcome %d", ErrMalformed, o)
		}
		outcomes[i] = Outcome(o)
	}

	return outcomes, nil
}

const (
	formatV1 = 1 // the first byte of every entry and of every snapshot

	tagJoin     = 1
	tagReady    = 2
	tagLeave    = 3
	tagLeft     = 4
	tagRenew    = 5
	tagRelease  = 6
	tagRemove   = 7
	tagPromote  = 8
	tagDemote   = 9
	tagSteer    = 10
	tagGather   = 11
	tagAbsent   = 12
	tagRelocate = 13

	maxCommands = 1 << 12
)

// ErrMalformed matches every error that a decoder returns for invalid bytes.
var ErrMalformed = errors.New("malformed")

// EncodeCommands encodes several commands as one log entry. The commands are applied in order and create at most one new view.
// Equal commands produce equal bytes.
func EncodeCommands(commands ...Command) []byte {
	b := []byte{formatV1}
	for _, c := range commands {
		b = protowire.AppendTag(b, c.tag(), protowire.BytesType)
		b = protowire.AppendBytes(b, c.append(nil))
	}

	return b
}

// DecodeCommands is the inverse of [EncodeCommands]. It also accepts entries from later builds, and skips their new fields. It
// allocates in proportion to the length of b, and does not retain b. Errors match [ErrMalformed].
func DecodeCommands(b []byte) ([]Command, error) {
	return decodeKnown(b, commandsSchema, decodeCommands)
}

func decodeCommands(b []byte) ([]Command, error) {
	if len(b) == 0 || b[0] != formatV1 {
		return nil, fmt.Errorf("membership: entry: %w: not of a format that this version knows", ErrMalformed)
	}

	var commands []Command
	err := wire.EachField(b[1:], func(f wire.Field) error {
		if len(commands) == maxCommands {
			return f.Errorf("more than %d commands", maxCommands)
		}

		body, err := f.Bytes()
		if err != nil {
			return err
		}

		c, err := decodeCommand(f, body)
		if err == nil {
			commands = append(commands, c)
		}

		return err
	})
	if err != nil {
		return nil, fmt.Errorf("membership: entry: command %d: %w: %w", len(commands), ErrMalformed, err)
	}
	if !bytes.Equal(EncodeCommands(commands...), b) {
		return nil, fmt.Errorf("membership: entry: %w: not in its canonical form", ErrMalformed)
	}

	return commands, nil
}

func decodeCommand(f wire.Field, b []byte) (Command, error) {
	switch f.Number {
	case tagJoin:
		return decodeJoin(b)
	case tagReady:
		return decodeReady(b)
	case tagLeave:
		return decodeLeave(b)
	case tagLeft:
		return decodeLeft(b)
	case tagRenew:
		return decodeRenew(b)
	case tagRelease:
		return decodeRelease(b)
	case tagRemove:
		return decodeRemove(b)
	case tagPromote:
		return decodePromote(b)
	case tagDemote:
		return decodeDemote(b)
	case tagSteer:
		return decodeSteer(b)
	case tagGather:
		return decodeGather(b)
	case tagAbsent:
		return decodeAbsent(b)
	case tagRelocate:
		return decodeRelocate(b)
	}

	return nil, f.Errorf("a command that this version does not know")
}

func (Join) tag() protowire.Number    { return tagJoin }
func (Ready) tag() protowire.Number   { return tagReady }
func (Leave) tag() protowire.Number   { return tagLeave }
func (Left) tag() protowire.Number    { return tagLeft }
func (Renew) tag() protowire.Number   { return tagRenew }
func (Release) tag() protowire.Number { return tagRelease }
func (Remove) tag() protowire.Number  { return tagRemove }
func (Promote) tag() protowire.Number { return tagPromote }
func (Demote) tag() protowire.Number  { return tagDemote }

// appendHeld encodes Release.Held, whose slots must be in ascending order. addHeld decodes it. The generated code calls both.
func appendHeld(b []byte, n protowire.Number, held []Held) []byte {
	var packed []byte
	last := -1
	for _, h := range held {
		packed = protowire.AppendVarint(packed, uint64(h.Slot-last))
		packed = protowire.AppendVarint(packed, h.Token)
		last = h.Slot
	}

	return appendMessage(b, n, packed)
}

func addHeld(held []Held, f wire.Field) ([]Held, error) {
	packed, err := f.Bytes()
	for last := -1; len(packed) > 0; {
		delta, n := protowire.ConsumeVarint(packed)
		if n < 0 || delta == 0 || delta > Slots || last+int(delta) >= Slots {
			return nil, f.Errorf("slots are not in ascending order, or exceed %d", Slots-1)
		}

		token, m := protowire.ConsumeVarint(packed[n:])
		if m < 0 {
			return nil, f.Errorf("a slot without its token")
		}

		last += int(delta)
		held = append(held, Held{last, token})
		packed = packed[n+m:]
	}

	return held, err
}

func appendMessage(b []byte, n protowire.Number, m []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), m)
}

func unknownField(f wire.Field) error { return f.Errorf("a field that this version does not know") }
