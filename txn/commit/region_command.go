package commit

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// These are the commands for regions, and the messages that regions exchange. The commands are for ledger 0, and require
// [RegionFormat]. Each is answered Done or Invalid, and may be repeated. regions.go applies them.

const (
	tagSetRegion = 17
	tagSetOther  = 18
	tagImport    = 19
	tagTidy      = 20
	tagPurge     = 21

	// MaxGlobalBytes bounds what one block does to global variables, as [GlobalChange.Size] counts it. It is the same in all
	// regions, whatever their settings are.
	MaxGlobalBytes = 2 << 20
	// MaxImport is more than any [Import] takes that a ledger has exported, and less than an entry of the log may have.
	MaxImport = 3 << 20
	// MaxOthers is how many other regions a region can know, with those that are removed.
	MaxOthers = 64

	// DefaultLogLimit is the bound of a region's log at first, in bytes.
	DefaultLogLimit = 1 << 30

	// globalCost is what an entry or a change counts beside its names and its delta. It is more than their encodings take.
	globalCost = 64
	// deletionCost is as how many bytes a deletion counts in a batch. The ledger searches all recent deltas for each.
	deletionCost = 8 << 10
)

// SetRegion makes the cluster a region, and adds to what the ledger knows of it. It must come again after a restore. An operation
// on a kind that it has not named is local, so the host must propose none for a global variable before.
//
//pb:options append=body decode=decodeSetRegion
type SetRegion struct {
	// Name may be empty while there are no Others. It cannot be changed once it is set.
	Name string `pb:"1,max=MaxRegionName"`
	// Cluster is the cluster's id. A new one begins a new origin, at the time Now, in nanoseconds since 1970.
	Cluster string `pb:"2,max=MaxRegionName"`
	Now     int64  `pb:"3"`
	// LogLimit bounds the log in bytes. 0 keeps the bound, which is 1 GiB at first.
	LogLimit uint64 `pb:"4"`
	// Families become global for good. Name only kinds that the builds of all members have.
	Families []string `pb:"5,meter"`
	// Others are the regions that the log is kept for. One that was removed stays removed.
	Others []string `pb:"6,meter"`
	// Drop deletes global families for good, in all regions. Only an administrator may ask for that: a build that lacks a family
	// may be rolled back.
	Drop []string `pb:"7,meter"`
}

// SetOther removes another region, or takes its removal back. The name is then free for any cluster.
//
//pb:options append=body decode=decodeSetOther
type SetOther struct {
	Name    string `pb:"1,max=MaxRegionName"`
	Removed bool   `pb:"2"`
}

// Import is what another region has sent: see [Ledger.Export]. [LinkErrorOf] reads the answer. After a refusal, the entries before
// the refused one are applied.
//
//pb:options append=Append decode=DecodeImport
type Import struct {
	From RegionID `pb:"1"`
	// Has and Purged are those of the sender: see [Region].
	Has    Vector `pb:"2,meter,limit=MaxOrigins"`
	Purged Vector `pb:"3,meter,limit=MaxOrigins"`
	// After has the entries that the sender has left out. The ledger takes nothing unless it has them all.
	After Vector `pb:"4,meter,limit=MaxOrigins"`
	// Entries are in the order of the sender. There are none beside a Piece.
	Entries []GlobalEntry `pb:"5,meter"`
	Piece   *Piece        `pb:"6,once"`
	// Dropped is that of the sender. It needs no entry, so it also reaches a region whose link pauses on such a family.
	Dropped []string `pb:"7,meter"`
}

// GlobalEntry is what one command has done to global variables at its origin.
type GlobalEntry struct {
	Serial  `pb:"inline"`
	Changes []GlobalChange `pb:"4,meter"`
	// Erases asks each region to replace its files: see [Purge].
	Erases bool `pb:"5"`
}

// GlobalChange is a delta of a variable, or its deletion. A deletion has the kind and the tag, but not the key.
//
//pb:options append=body decode=decodeGlobalChange
type GlobalChange struct {
	Variable wire.ID `pb:"1=Kind 2=Key"`
	Delta    []byte  `pb:"3"`
	Deletes  Tag     `pb:"4,omitzero,get=DecodeTag"`
}

// DeletionOf returns the change that deletes a variable.
func DeletionOf(variable wire.ID) GlobalChange { return deletionOf(variable.Kind(), TagOf(variable)) }

func deletionOf(kind string, tag Tag) GlobalChange {
	return GlobalChange{Variable: wire.NewID(kind, ""), Deletes: tag}
}

// IsDeletion says that the change has no delta.
func (c GlobalChange) IsDeletion() bool { return c.Deletes != Tag{} }

// Size is how many bytes a change counts.
func (c GlobalChange) Size() int {
	return globalCost + len(c.Variable.Kind()) + len(c.Variable.Key()) + len(c.Delta)
}

func sizeOfChanges(changes []GlobalChange) (size int) {
	for _, c := range changes {
		size += c.Size()
	}
	return size
}

// CostOf is the work of applying changes, counted as bytes. It bounds batches, because no block commits while one is applied.
func CostOf(changes ...GlobalChange) (cost int) {
	for _, c := range changes {
		cost += c.Size()
		if c.IsDeletion() {
			cost += deletionCost
		}
	}

	return cost
}

// Piece is a part of the states of all global variables, for a region that the log cannot serve.
type Piece struct {
	// Stream names the answer to one request, and Number counts its pieces. Piece 0 says only where the stream begins.
	Stream uint64 `pb:"1"`
	Number uint64 `pb:"2"`
	// Transfer is how far the states have come with this piece.
	Transfer Transfer       `pb:"3"`
	Changes  []GlobalChange `pb:"4,meter"`
	// Last says that the pieces together are the states after exactly the entries of Origins.
	Last    bool     `pb:"5"`
	Origins []Origin `pb:"6,meter,limit=MaxOrigins"`
}

// Transfer says how far a transfer of states has come. Any silo of the sending region can go on from there.
type Transfer struct {
	// Era is that of the sender's ledger: see [Ledger.Era].
	Era uint64 `pb:"1"`
	// Start has entries that all states include.
	Start Vector `pb:"2,meter,limit=MaxOrigins"`
	// Done is the tag up to which all variables are sent. It is zero at first.
	Done Tag `pb:"3,omitzero,get=DecodeTag"`
}

// Tidy has the ledger do a bounded part of the work that [Region.Untidy] tells of.
type Tidy struct{}

// Purge carries an erasure through the regions. A deletion leaves bytes in the files of silos, so the erasing region asks
// all regions to replace their files (Ask). Each region reads [Region.Erasures], replaces its files, and confirms that
// (Done).
//
//pb:options append=body decode=decodePurge
type Purge struct {
	// Ask logs an entry that asks for it. Each region applies that after the deletions that this one has applied.
	Ask bool `pb:"1"`
	// Done has the erasures that are carried out here.
	Done Vector `pb:"2,meter,limit=MaxOrigins"`
}

func (SetRegion) tag() protowire.Number { return tagSetRegion }
func (SetOther) tag() protowire.Number  { return tagSetOther }
func (Import) tag() protowire.Number    { return tagImport }
func (Tidy) tag() protowire.Number      { return tagTidy }
func (Purge) tag() protowire.Number     { return tagPurge }

func (c Import) body(b []byte) []byte { return c.Append(b) }
func (Tidy) body(b []byte) []byte     { return b }

func isForRegions(tag protowire.Number) bool { return tag >= tagSetRegion && tag <= tagPurge }

func decodeRegionCommand(tag protowire.Number, b []byte) (Command, error) {
	switch tag {
	case tagSetRegion:
		return decodeSetRegion(b)
	case tagSetOther:
		return decodeSetOther(b)
	case tagImport:
		return DecodeImport(b)
	case tagPurge:
		return decodePurge(b)
	}

	return Tidy{}, eachField(b, unknownField)
}
