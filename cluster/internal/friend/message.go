package friend

import (
	"encoding/binary"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// These are the types of the protocol. Message goes between two devices. Request and Answer go between a device and a silo.
// Unit and Statement are the bodies that get signed. Identity, Stated and Carried are records of a device's database. The pb
// tags generate the codecs (format_gen.go), and their limits bound what a stranger can make a decoder allocate.

const (
	// MaxScopes bounds what one device shares.
	MaxScopes = 256
	// MaxBatch bounds the units and the statements of a message, and the changes of a unit.
	MaxBatch = 256
	// BatchBytes is the size at which a message takes no more of them.
	BatchBytes = 256 << 10
	// MaxState bounds the bytes of a shared variable with its statement, and MaxUnit those of a unit.
	MaxState, MaxUnit = 1 << 20, 512 << 10
	// MaxNeeds bounds the needs of a unit, and MaxHaves what a device tells a friend that it has.
	MaxNeeds, MaxHaves = 4096, 1 << 15
)

// OwnerOf is commit.OwnerOf with the hash of s, because builds for a browser lack that function.
func OwnerOf(s grant.Scheme, principal string) commit.Owner {
	sum := s.Hash([]byte("clients " + principal))
	return commit.Owner(sum[:len(commit.Owner{})])
}

// TagOf is commit.TagOf with the hash of s, because builds for a browser lack that function.
func TagOf(s grant.Scheme, id wire.ID) commit.Tag {
	sum := s.Hash(commit.Tagged(id))
	return commit.Tag(sum[:])
}

// Alias returns the name by which friends know an opening. A device chooses the names of its openings, so it could take the
// name of another's. It cannot choose an alias, which is a hash with the owner. Aliases are in the range of actors that
// overlays use, and the ledger ignores that range. So no change is refused because it has observed a friend's change that
// never arrives.
func Alias(s grant.Scheme, owner commit.Owner, opening crdt.Actor) crdt.Actor {
	sum := s.Hash(binary.BigEndian.AppendUint64(owner[:], uint64(opening)))
	return crdt.FirstOverlay | crdt.Actor(binary.BigEndian.Uint64(sum[:])>>3)
}

// Unit is one change or one group. Its author's device signs it.
//
//pb:options append=*Append
type Unit struct {
	Certificate []byte          `pb:"1"`
	Grants      [][]byte        `pb:"2,limit=MaxScopes"`
	Changes     []commit.Change `pb:"3,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	// Bases has, for each change, the head of the author's statement of that variable.
	Bases []grant.Point `pb:"4,limit=MaxBatch,enc=.Append,dec=grant.DecodePoint,type=grant.Point"`
	Needs []Need        `pb:"5,limit=MaxNeeds"`
	Past  []byte        `pb:"6"` // the author's device.Past
	// Locators are those of the author's shares that have the variables of the needs: see Veil.
	Locators [][]byte `pb:"7,limit=MaxScopes"`
}

func addChange(all []commit.Change, f wire.Field) ([]commit.Change, error) {
	if len(all) == MaxBatch {
		return all, f.Errorf("more than %d changes in a unit", MaxBatch)
	}

	b, err := f.Bytes()
	if err != nil {
		return all, err
	}

	return commit.DecodeChange(all, b)
}

// Need is a change that must take effect before a unit does.
type Need struct {
	Variable commit.Tag `pb:"1,omitzero,get=commit.DecodeTag"` // it may be one that friends must not know of
	Alias    crdt.Actor `pb:"2,fixed"`
	Number   uint64     `pb:"3"`
	Dots     uint64     `pb:"4"` // the last one of that change
	Locator  uint64     `pb:"5"` // which of the unit's, from 1; 0 for none
}

// Seen returns the last dot of another alias that a unit with those needs can have observed in a variable.
func Seen(needs []Need, variable commit.Tag, alias crdt.Actor) uint64 {
	for _, n := range needs {
		if n.Alias == alias && n.Variable == variable {
			return n.Dots
		}
	}

	return 0
}

// Overreaches says that run has dots after seen which the ledger has applied. run is what a unit has observed, seen is the
// last dot that its needs cover, and r is the receipt of run's alias.
//
// A dishonest author names such dots in advance, to remove what somebody adds later. An honest author had given up the
// change that made them. In both cases the unit is not taken until its author signs it again with that need.
func Overreaches(run crdt.Run, seen uint64, r commit.Receipt) (applied bool) {
	if run.To > seen {
		run.From = max(run.From, seen+1)
		_ = r.Became(run, commit.Actor, func(crdt.Run) { applied = true }) // the rest is not applied
	}
	return applied
}

// Statement is what a silo signs of a variable: a state, and which changes of devices that contains.
//
//pb:options append=*Append decode=*DecodeStatement
type Statement struct {
	Variable wire.ID       `pb:"1=Kind 2=Key"`
	Lineage  []grant.Point `pb:"3,enc=.Append,dec=grant.DecodePoint,type=grant.Point"`
	At       int64         `pb:"4"`
	Hash     []byte        `pb:"5"` // of the state
	Receipts []Receipt     `pb:"6"` // without the reasons of refusals
	Past     []byte        `pb:"7"` // a device.Past with the marks of the state
	Ties     commit.Ties   `pb:"8,omitempty,enc=.Append,dec=commit.DecodeTies,type=commit.Ties"`
	Grouped  string        `pb:"9"` // the cluster's device.Kinds, if there are ties
}

// Head is the state of the ledger that the statement is of.
func (s *Statement) Head() grant.Point { return grant.Lineage(s.Lineage).Head() }

// Version returns that of the statement.
func (s *Statement) Version() Version { return Version{s.Head().Position, s.At} }

// Version orders the statements of a variable.
type Version struct {
	Position uint64
	At       int64
}

// After says whether v is the later one.
func (v Version) After(other Version) bool {
	return v.Position > other.Position || v.Position == other.Position && v.At > other.At
}

// Receipt is that of an opening for some variable.
type Receipt struct {
	Alias          crdt.Actor `pb:"1,fixed"`
	commit.Receipt `pb:"2,enc=.Append,dec=commit.DecodeReceipt,type=commit.Receipt"`
}

// Stated is a signed statement with its state. Devices store it.
//
//pb:options append=*Append decode=DecodeStated
type Stated struct {
	Statement []byte `pb:"1"`
	State     []byte `pb:"2"`
}

// Message is what one device says to another. Messages arrive in order.
//
//pb:options append=*Append decode=DecodeMessage
type Message struct {
	// Hello comes first, and again when it has changed. It is answered with an Inventory.
	Hello     *Hello     `pb:"1,once"`
	Inventory *Inventory `pb:"2,once"`
	Stated    []Stated   `pb:"3,limit=MaxBatch"`
	Units     [][]byte   `pb:"4,limit=MaxBatch"`
	// More says that the sender has more of both, and waits for Next.
	More bool `pb:"5"`
	Next bool `pb:"6"`
}

// Hello has what silos have signed for a device. It asks for all that the grants cover. Most of those are veiled: see Veil.
type Hello struct {
	Certificate []byte   `pb:"1"`
	Grants      [][]byte `pb:"2,limit=MaxScopes"`
	Bulletin    []byte   `pb:"3"`
}

// Inventory says what need not be sent. It replaces the last one.
type Inventory struct {
	Haves []Have `pb:"1,limit=MaxHaves"`
}

// Have says that a device has the changes of Alias up to Number. If Alias is 0, it says that the device has the statement of
// Version.
type Have struct {
	Variable wire.ID    `pb:"1=Kind 2=Key"`
	Alias    crdt.Actor `pb:"3,fixed"`
	Number   uint64     `pb:"4"`
	Version  Version    `pb:"5=Position 6=At"`
}

// Request is what a device asks of a silo. With Units it asks to apply them. Otherwise, with Wants, it asks for statements.
// Otherwise it asks for the bulletin, and with a Key also for a certificate and for grants of Scopes.
//
//pb:options append=*Append decode=DecodeRequest
type Request struct {
	Key    []byte        `pb:"1,max=grant.KeySize"`
	Scopes []grant.Scope `pb:"2,limit=MaxScopes,enc=.Append,dec=grant.DecodeScope,type=grant.Scope"`
	Wants  []Want        `pb:"3,limit=MaxBatch"`
	Units  [][]byte      `pb:"4,limit=MaxBatch"`
}

// Want asks for a statement. Its state is left out if it has that hash.
type Want struct {
	Variable wire.ID `pb:"1=Kind 2=Key"`
	Hash     []byte  `pb:"3"`
}

// Answer answers a Request.
//
//pb:options append=*Append decode=DecodeAnswer
type Answer struct {
	Authority   []byte `pb:"1"`
	Certificate []byte `pb:"2"`
	Bulletin    []byte `pb:"3"`
	// Results has one for each scope, want or unit.
	Results []Result `pb:"4"`
}

// Result is what became of one part of a request.
type Result struct {
	Outcome Outcome `pb:"1"`
	Reason  string  `pb:"2"`
	Signed  []byte  `pb:"3"` // a grant or a statement
	State   []byte  `pb:"4"`
	Veil    Veil    `pb:"5=Grant 6=Labels 7=Locator 8=Secret"`
}

// Outcome is the kind of a Result. The numbers travel.
type Outcome uint8

const (
	// Again asks for the same request at once. There was no time or room for it.
	Again Outcome = iota
	// Done says of a unit that the ledger has counted it.
	Done
	// Later says that it may work after a pause.
	Later
	// Never says that it is refused.
	Never
)

// Identity is what a device stores of itself.
//
//pb:options append=*Append decode=DecodeIdentity
type Identity struct {
	Seed        []byte  `pb:"1"`
	Owner       string  `pb:"2"` // the cluster and the principal of the rest
	Authority   []byte  `pb:"3"`
	Certificate []byte  `pb:"4"`
	Bulletin    []byte  `pb:"5"`
	Shares      []Share `pb:"6"`
}

// Share is a scope that a device shares, with its signed grant if it has one.
type Share struct {
	Scope grant.Scope `pb:"1,enc=.Append,dec=grant.DecodeScope,type=grant.Scope"`
	Grant []byte      `pb:"2"`
	Veil  Veil        `pb:"3=Grant 4=Labels 5=Locator 6=Secret"`
}

// Carried is a friend's signed unit, as a device stores it.
//
//pb:options append=*Append decode=DecodeCarried
type Carried struct {
	Signed []byte `pb:"1"`
	Waited int    `pb:"2"` // ticks for which silos have put its author off
	Amount uint64 `pb:"3"` // the sum of the large amounts that it adds to counters, or subtracts
}
