package link

import (
	"hash/maphash"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file defines the encodings of other packages' types in this package's messages. The generator reads the pb directives
// here, and writes format_gen.go. The functions below are hooks that the directives name. Most of them save the decoders an
// allocation.

//pb:message ID wire.ID given=likely 1=Kind,get=nameOf 2=Key,get=c.key
//pb:message Background wire.Background 1=Timeout 2=ID 3=Keeper,if=!v.Keeper.IsZero()
//pb:message Label view.Pair 1=Name 2=Value
//pb:message Attempt commit.Attempt 1=ID.Client 2=ID.Seq 3=N
//pb:message Step commit.Step decode=decodeStep 1=Grain 2=Calls,get=countOf
//pb:message StateKey commit.StateKey given=likely 1=Grain 2=State
//pb:message Read commit.Read given=likely 1=Key 2=Version
//pb:message Write commit.Write given=likely 1=Key 2=Value,always,copy 3=Patch 4=Delete
//pb:message Operation commit.Operation 1=Variable 2=Op,always,copy 3=At 4=Order
//pb:message Delta commit.Delta 1=Variable 2=Bytes,always,copy 3=Pos
//pb:message Check commit.Check 1=Variable 2=empty,type=bytes,write=appendEmpty,read=skipEmpty 3=At
//pb:message Record commit.Record 1=Participant.Node,get=nameOf 2=Participant.Grain 3=Participant.Activation 4=Revision
//pb:fields 5=Reads,pass=likely(v.Participant.Grain.Key()) 6=Writes,pass=likely(v.Participant.Grain.Key()) 7=Ops 8=Passed

// observerCalls is the message that is sent to the node of an observer. The answer is the number of dropped calls as a varint, or
// empty if the observer is gone.
type observerCalls struct {
	number uint64      `pb:"1,always"`
	calls  []wire.Told `pb:"2,enc=.Append,dec=wire.DecodeTold,type=wire.Told"`
}

// Revocation is a request of ServiceRevoke. Order is a command that ends or rechecks sessions, and About is the principal or the
// variable that it concerns. Package cluster/silo/internal/edges defines the commands.
//
//pb:options append=Append decode=DecodeRevocation
type Revocation struct {
	Order byte    `pb:"1"`
	About wire.ID `pb:"2=Kind 3=Key"`
}

// appendEmpty writes an empty bytes field, so that a check is encoded like an operation without bytes.
func appendEmpty(b []byte, n protowire.Number, _ *commit.Check) []byte { return appendBytes(b, n, nil) }

func skipEmpty(_ *commit.Check, f wire.Field) error {
	_, err := f.Bytes()
	return err
}

func appendBytes(b []byte, n protowire.Number, m []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), m)
}

// likely is the key that a decoder expects next. If the field equals it, no new string is allocated.
type likely string

func (l likely) key(f wire.Field) (string, error) {
	b, err := f.Bytes()
	if string(b) == string(l) {
		return string(l), err
	}
	return string(b), err
}

// maxName is the length of the longest string that internedNames keeps.
const maxName = 128

// internedNames interns strings that recur in many messages: kinds and addresses. A string replaces another with the same hash,
// so peers cannot make the table grow.
var (
	internedNames [512]atomic.Pointer[string]
	nameSeed      = maphash.MakeSeed()
)

// nameOf is like f.String, but interns the result. It does not allocate for a string that it has seen recently.
func nameOf(f wire.Field) (string, error) {
	b, err := f.Bytes()
	if err != nil || len(b) > maxName {
		return string(b), err
	}

	cell := &internedNames[maphash.Bytes(nameSeed, b)%uint64(len(internedNames))]
	if known := cell.Load(); known != nil && *known == string(b) {
		return *known, nil
	}

	name := string(b)
	cell.Store(&name)
	return name, nil
}
