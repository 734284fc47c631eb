package link

import (
	"hash/maphash"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The encodings of other packages' types in this package's messages. The generator reads the pb directives here, and writes
// format_gen.go. The functions below are hooks that the directives name. Most spare the decoders an allocation.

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

// observerCalls are sent to the node of an observer. The answer is a varint, how many were dropped, or empty if it is gone.
type observerCalls struct {
	number uint64      `pb:"1,always"`
	calls  []wire.Told `pb:"2,enc=.Append,dec=wire.DecodeTold,type=wire.Told"`
}

// Revocation is a request of ServiceRevoke.
//
//pb:options append=Append decode=DecodeRevocation
type Revocation struct {
	Order byte    `pb:"1"`
	About wire.ID `pb:"2=Kind 3=Key"`
}

// appendEmpty makes a check an operation without bytes.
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

// maxName is the longest text that names keeps.
const maxName = 128

// names keeps texts that come in message after message: kinds and addresses. A text takes the place of another with
// the same hash, so peers cannot make it grow.
var (
	names    [512]atomic.Pointer[string]
	nameSeed = maphash.MakeSeed()
)

// nameOf is f.String for such a text. It allocates nothing for one that it has seen lately.
func nameOf(f wire.Field) (string, error) {
	b, err := f.Bytes()
	if err != nil || len(b) > maxName {
		return string(b), err
	}

	cell := &names[maphash.Bytes(nameSeed, b)%uint64(len(names))]
	if known := cell.Load(); known != nil && *known == string(b) {
		return *known, nil
	}

	name := string(b)
	cell.Store(&name)
	return name, nil
}
