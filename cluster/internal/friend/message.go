package friend

import (
	"encoding/binary"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file defines the types of the protocol. Message is sent between two devices. Request and Answer are sent between a device
// and a silo. Unit and Statement are the bodies that get signed. Identity, Stated and Carried are records in a device's database.
// The pb tags generate the codecs (format_gen.go), and their limits bound how much an untrusted sender can make a decoder
// allocate.
//
// A friend is a device of another principal. A grant is a signed permission to read or write a scope: a variable, or the variables
// with a key prefix. A bulletin is the signed revocation list, and the authority is the cluster's public key. A receipt is the
// ledger's record of how many changes of a device it has processed. A locator is a hash that identifies a scope without revealing
// its name. High-water marks identify the states of a cluster from which some data is derived.
//
// In a Statement, Lineage is the ledger's position with the restore epochs that led to it, and At is the time of signing. Ties
// lists the other variables that groups have changed together with this one, and Grouped the kinds of variables that groups change.

const (
	// MaxScopes limits the number of scopes that one device shares.
	MaxScopes = 256
	// MaxBatch bounds the units and the statements of a message, and the changes of a unit.
	MaxBatch = 256
	// BatchBytes is the size at which no more units or statements are added to a message.
	BatchBytes = 256 << 10
	// MaxState limits the size of a shared variable with its statement, and MaxUnit limits the size of a unit. Both are in bytes.
	MaxState, MaxUnit = 1 << 20, 512 << 10
	// MaxNeeds limits the dependencies of a unit, and MaxHaves limits the entries of the Inventory that a device sends to a friend.
	MaxNeeds, MaxHaves = 4096, 1 << 15
)

// OwnerOf is like commit.OwnerOf, but uses the hash function of s, because browser builds lack commit.OwnerOf.
func OwnerOf(s grant.Scheme, principal string) commit.Owner {
	sum := s.Hash([]byte("clients " + principal))
	return commit.Owner(sum[:len(commit.Owner{})])
}

// TagOf is like commit.TagOf, but uses the hash function of s, because browser builds lack commit.TagOf.
func TagOf(s grant.Scheme, id wire.ID) commit.Tag {
	sum := s.Hash(commit.Tagged(id))
	return commit.Tag(sum[:])
}

// Alias returns the id by which friends know an incarnation of a device (commit.Opening). A device chooses the ids of its
// incarnations, so it could reuse the id of another device's incarnation. It cannot choose an alias, because that is a hash that
// includes the owner. Aliases are in the interval of actor ids that is reserved for in-memory layers over variables (from
// crdt.FirstOverlay on), and the ledger ignores that interval. So no change is refused because it has observed a friend's change
// that never arrives.
func Alias(s grant.Scheme, owner commit.Owner, incarnation crdt.Actor) crdt.Actor {
	sum := s.Hash(binary.BigEndian.AppendUint64(owner[:], uint64(incarnation)))
	return crdt.FirstOverlay | crdt.Actor(binary.BigEndian.Uint64(sum[:])>>3)
}

// Unit is one change or one group. Its author's device signs it.
//
//pb:options append=*Append
type Unit struct {
	Certificate []byte          `pb:"1"`
	Grants      [][]byte        `pb:"2,limit=MaxScopes"`
	Changes     []commit.Change `pb:"3,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	// Bases holds, for each change, the head of the author's statement of that variable.
	Bases []grant.Point `pb:"4,limit=MaxBatch,enc=.Append,dec=grant.DecodePoint,type=grant.Point"`
	Needs []Need        `pb:"5,limit=MaxNeeds"`
	Past  []byte        `pb:"6"` // the author's device.Past
	// Locators holds the locators of the author's shares that contain the variables of Needs: see Veil.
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

// Need is a dependency of a unit: a change that must take effect before the unit does.
type Need struct {
	Variable commit.Tag `pb:"1,omitzero,get=commit.DecodeTag"` // a hash, because the variable may be one that friends must not know about
	Alias    crdt.Actor `pb:"2,fixed"`
	Number   uint64     `pb:"3"`
	Dots     uint64     `pb:"4"` // the last dot of that change
	Locator  uint64     `pb:"5"` // a 1-based index into Unit.Locators; 0 for none
}

// Seen returns the last dot of another alias that a unit with those dependencies can have observed in a variable.
func Seen(deps []Need, variable commit.Tag, alias crdt.Actor) uint64 {
	for _, n := range deps {
		if n.Alias == alias && n.Variable == variable {
			return n.Dots
		}
	}

	return 0
}

// Overreaches reports whether a unit exceeds its dependencies: whether run has dots after seen that the ledger has applied. run is
// a range of consecutive dots that a unit has observed, seen is the last dot that the unit's dependencies cover, and r is the
// receipt of run's alias.
//
// A dishonest author names such dots in advance, to remove what another user adds later. An honest author names them only if it
// had discarded the change that created them. In both cases the unit is not accepted until its author signs it again with that
// dependency.
func Overreaches(run crdt.Run, seen uint64, r commit.Receipt) (applied bool) {
	if run.To > seen {
		run.From = max(run.From, seen+1)
		// Became calls the function for the dots that the ledger has applied. Its error only concerns the other dots.
		_ = r.Became(run, commit.Actor, func(crdt.Run) { applied = true })
	}
	return applied
}

// Statement is what a silo signs about a variable: a state, and which changes of devices that state contains.
//
//pb:options append=*Append decode=*DecodeStatement
type Statement struct {
	Variable wire.ID       `pb:"1=Kind 2=Key"`
	Lineage  []grant.Point `pb:"3,enc=.Append,dec=grant.DecodePoint,type=grant.Point"`
	At       int64         `pb:"4"`
	Hash     []byte        `pb:"5"` // the hash of the state
	Receipts []Receipt     `pb:"6"` // without the reasons of refusals
	Past     []byte        `pb:"7"` // a device.Past with the high-water marks of the state
	Ties     commit.Ties   `pb:"8,omitempty,enc=.Append,dec=commit.DecodeTies,type=commit.Ties"`
	Grouped  string        `pb:"9"` // the cluster's device.Kinds, if Ties is not empty
}

// Head returns the point in the ledger's history that the statement describes.
func (s *Statement) Head() grant.Point { return grant.Lineage(s.Lineage).Head() }

// Version returns the statement's version.
func (s *Statement) Version() Version { return Version{s.Head().Position, s.At} }

// Version orders the statements of a variable.
type Version struct {
	Position uint64
	At       int64
}

// After reports whether v is later than other.
func (v Version) After(other Version) bool {
	return v.Position > other.Position || v.Position == other.Position && v.At > other.At
}

// Receipt is the ledger's receipt for one incarnation of a device, identified by its alias, in one variable.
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

// Message is sent from one device to another. Messages arrive in order.
//
//pb:options append=*Append decode=DecodeMessage
type Message struct {
	// Hello is sent first, and again whenever it changes. It is answered with an Inventory.
	Hello     *Hello     `pb:"1,once"`
	Inventory *Inventory `pb:"2,once"`
	Stated    []Stated   `pb:"3,limit=MaxBatch"`
	Units     [][]byte   `pb:"4,limit=MaxBatch"`
	// More means that the sender has more statements or units, and waits for Next.
	More bool `pb:"5"`
	Next bool `pb:"6"`
}

// Hello contains what silos have signed for a device. It asks for everything that the grants cover. Most of the grants hide their
// scopes: see Veil.
type Hello struct {
	Certificate []byte   `pb:"1"`
	Grants      [][]byte `pb:"2,limit=MaxScopes"`
	Bulletin    []byte   `pb:"3"`
}

// Inventory lists what a device already has, and so need not be sent. It replaces the previous Inventory.
type Inventory struct {
	Haves []Have `pb:"1,limit=MaxHaves"`
}

// Have is an entry of an Inventory: a device has the changes of Alias up to Number. If Alias is 0, the device has the statement
// of Version.
type Have struct {
	Variable wire.ID    `pb:"1=Kind 2=Key"`
	Alias    crdt.Actor `pb:"3,fixed"`
	Number   uint64     `pb:"4"`
	Version  Version    `pb:"5=Position 6=At"`
}

// Request is a device's request to a silo. If it has Units, it asks to apply them. Otherwise, if it has Wants, it asks for
// statements. Otherwise it asks for the revocation list and, if it has a Key, also for a certificate and for grants of Scopes.
//
//pb:options append=*Append decode=DecodeRequest
type Request struct {
	Key    []byte        `pb:"1,max=grant.KeySize"`
	Scopes []grant.Scope `pb:"2,limit=MaxScopes,enc=.Append,dec=grant.DecodeScope,type=grant.Scope"`
	Wants  []Want        `pb:"3,limit=MaxBatch"`
	Units  [][]byte      `pb:"4,limit=MaxBatch"`
}

// Want asks for the statement of a variable. The answer omits the state if the state's hash equals Hash.
type Want struct {
	Variable wire.ID `pb:"1=Kind 2=Key"`
	Hash     []byte  `pb:"3"`
}

// Answer is the response to a Request.
//
//pb:options append=*Append decode=DecodeAnswer
type Answer struct {
	Authority   []byte `pb:"1"`
	Certificate []byte `pb:"2"`
	Bulletin    []byte `pb:"3"`
	// Results has one result for each scope, want or unit.
	Results []Result `pb:"4"`
}

// Result is the result of one part of a request.
type Result struct {
	Outcome Outcome `pb:"1"`
	Reason  string  `pb:"2"`
	Signed  []byte  `pb:"3"` // a grant or a statement
	State   []byte  `pb:"4"`
	Veil    Veil    `pb:"5=Grant 6=Labels 7=Locator 8=Secret"`
}

// Outcome is the kind of a Result. Its numeric values are part of the wire format.
type Outcome uint8

const (
	// Again asks the device to repeat the request immediately, because the silo ran out of time, or of space in the answer.
	Again Outcome = iota
	// Done means success. For a unit, it means that the ledger has processed the unit.
	Done
	// Later means that a retry may succeed after a delay.
	Later
	// Never means that this part of the request is permanently refused.
	Never
)

// Identity is what a device stores about itself.
//
//pb:options append=*Append decode=DecodeIdentity
type Identity struct {
	Seed        []byte  `pb:"1"`
	Owner       string  `pb:"2"` // the cluster and the principal to which the other fields belong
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
	Waited int    `pb:"2"` // for how many ticks (device.TickTime) silos have postponed its author's units
	Amount uint64 `pb:"3"` // the sum of the amounts above crdt.SmallAmount that it adds to counters, or subtracts
}
