package commit

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// These are the commands for regions, and the messages that regions exchange. The commands are for ledger 0, and require
// [RegionFormat]. Each has the result Done or Invalid, and may be repeated. regions.go applies them.

const (
	tagSetRegion = 17
	tagSetOther  = 18
	tagImport    = 19
	tagTidy      = 20
	tagPurge     = 21
	tagRepublish = 23

	// RepublishFormat is the first format with [Republish].
	RepublishFormat = formatV8

	// MaxGlobalBytes bounds the changes that one transaction makes to global variables, as [GlobalChange.Size] counts them. It is
	// the same in all regions, regardless of their settings.
	MaxGlobalBytes = 2 << 20
	// MaxImport is larger than any [Import] that a ledger exports, and smaller than the size limit of a log entry.
	MaxImport = 3 << 20
	// MaxOthers is how many other regions a region can know, including removed ones.
	MaxOthers = 64

	// DefaultLogLimit is the initial size limit of a region's log, in bytes.
	DefaultLogLimit = 1 << 30

	// globalCost is the size that an entry or a change counts in addition to its names and its delta. It exceeds the actual
	// encoding overhead.
	globalCost = 64
	// deletionCost is the number of bytes that a deletion counts as in a batch, because the ledger searches all recent deltas for
	// each deletion.
	deletionCost = 8 << 10
)

// SetRegion makes the cluster a region, or adds to the region's settings. It must be sent again after a restore. An operation on
// a kind that no SetRegion has named is treated as local, so the host must not propose an operation on a global variable before
// this command.
//
//pb:options append=body decode=decodeSetRegion
type SetRegion struct {
	// Name may be empty while there are no Others. It cannot be changed once it is set.
	Name string `pb:"1,max=MaxRegionName"`
	// Cluster is the cluster's id. A new id begins a new [Origin] at the time Now, in nanoseconds since 1970.
	Cluster string `pb:"2,max=MaxRegionName"`
	Now     int64  `pb:"3"`
	// LogLimit bounds the log, in bytes. 0 keeps the current limit, which is initially 1 GiB.
	LogLimit uint64 `pb:"4"`
	// Families become global permanently. List only kinds that the builds of all silos have.
	Families []string `pb:"5,meter"`
	// Others are the regions that the log is kept for. A region that was removed stays removed.
	Others []string `pb:"6,meter"`
	// Drop deletes global families permanently, in all regions. Only an administrator may request this, because a build that
	// lacks a family may still be rolled back.
	Drop []string `pb:"7,meter"`
}

// SetOther removes another region, or reverts its removal. After a removal is reverted, any cluster may connect under the name.
//
//pb:options append=body decode=decodeSetOther
type SetOther struct {
	Name    string `pb:"1,max=MaxRegionName"`
	Removed bool   `pb:"2"`
}

// Import is a message from another region: see [Ledger.Export]. [LinkErrorOf] decodes the result. If an entry is refused, the
// entries before it have been applied.
//
//pb:options append=Append decode=DecodeImport
type Import struct {
	From RegionID `pb:"1"`
	// Has and Purged are the sender's version vectors of applied entries and of completed erasures: see [Region].
	Has    Vector `pb:"2,meter,limit=MaxOrigins"`
	Purged Vector `pb:"3,meter,limit=MaxOrigins"`
	// After covers the entries that the sender has omitted. The ledger applies nothing unless it already has all of them.
	After Vector `pb:"4,meter,limit=MaxOrigins"`
	// Entries are in the sender's order. They are empty if Piece is set.
	Entries []GlobalEntry `pb:"5,meter"`
	Piece   *Piece        `pb:"6,once"`
	// Dropped lists the sender's dropped families. It needs no entry, so it also reaches a region whose link is paused because of
	// such a family.
	Dropped []string `pb:"7,meter"`
}

// GlobalEntry holds the changes that one command has made to global variables at its origin.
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

// IsDeletion reports whether the change is a deletion rather than a delta.
func (c GlobalChange) IsDeletion() bool { return c.Deletes != Tag{} }

// Size returns how many bytes a change counts against size limits.
func (c GlobalChange) Size() int {
	return globalCost + len(c.Variable.Kind()) + len(c.Variable.Key()) + len(c.Delta)
}

func sizeOfChanges(changes []GlobalChange) (size int) {
	for _, c := range changes {
		size += c.Size()
	}
	return size
}

// CostOf estimates the work of applying changes, expressed in bytes. It is used to bound batches, because no transaction can
// commit while a batch is being applied.
func CostOf(changes ...GlobalChange) (cost int) {
	for _, c := range changes {
		cost += c.Size()
		if c.IsDeletion() {
			cost += deletionCost
		}
	}

	return cost
}

// Piece is one chunk of a transfer of the states of all global variables, for a region that cannot catch up from the log.
type Piece struct {
	// Stream identifies the response to one request, and Number counts its chunks. Chunk 0 only states where the stream begins.
	Stream uint64 `pb:"1"`
	Number uint64 `pb:"2"`
	// Transfer is the progress of the transfer, including this chunk.
	Transfer Transfer       `pb:"3"`
	Changes  []GlobalChange `pb:"4,meter"`
	// Last marks the final chunk. All chunks together are the states after exactly the entries of Origins.
	Last    bool     `pb:"5"`
	Origins []Origin `pb:"6,meter,limit=MaxOrigins"`
}

// Transfer is the progress of a state transfer. Any silo of the sending region can resume from it.
type Transfer struct {
	// Era is the epoch of the sender's ledger: see [Ledger.Era].
	Era uint64 `pb:"1"`
	// Start is a vector of entries whose changes are included in all transferred states.
	Start Vector `pb:"2,meter,limit=MaxOrigins"`
	// Done is the tag up to which all variables have been sent. It is initially zero.
	Done Tag `pb:"3,omitzero,get=DecodeTag"`
}

// Tidy makes the ledger perform a bounded amount of the maintenance work that [Region.Untidy] reports.
type Tidy struct{}

// Purge propagates an erasure to all regions. A deletion leaves bytes in the files of silos, so the erasing region asks all
// regions to replace their files (Ask). Each region reads [Region.Erasures], replaces its files, and confirms that it has done so
// (Done).
//
//pb:options append=body decode=decodePurge
type Purge struct {
	// Ask logs an entry that requests the erasure. Each region applies that entry after the deletions that this region has
	// applied.
	Ask bool `pb:"1"`
	// Done covers the erasures that this region has carried out.
	Done Vector `pb:"2,meter,limit=MaxOrigins"`
}

// Republish appends deltas of global variables to the region's log, as a new entry of this region, and joins them. It is for writes
// that the region had lost with their replicas, and has got back. Other regions may count those writes without having them,
// because they have received this region's states in the meantime. It requires [RepublishFormat].
//
//pb:options append=body decode=decodeRepublish
type Republish struct {
	// Changes must not be deletions. The changes of deleted variables and of dropped families are ignored.
	Changes []GlobalChange `pb:"1,meter"`
}

func (SetRegion) tag() protowire.Number { return tagSetRegion }
func (SetOther) tag() protowire.Number  { return tagSetOther }
func (Import) tag() protowire.Number    { return tagImport }
func (Tidy) tag() protowire.Number      { return tagTidy }
func (Purge) tag() protowire.Number     { return tagPurge }
func (Republish) tag() protowire.Number { return tagRepublish }

func (c Import) body(b []byte) []byte { return c.Append(b) }
func (Tidy) body(b []byte) []byte     { return b }

// regionFormatOf returns the first format with a command about regions, or 0 for the tag of any other command.
func regionFormatOf(tag protowire.Number) byte {
	switch {
	case tag >= tagSetRegion && tag <= tagPurge:
		return RegionFormat
	case tag == tagRepublish:
		return RepublishFormat
	}

	return 0
}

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
	case tagRepublish:
		return decodeRepublish(b)
	}

	return Tidy{}, eachField(b, unknownField)
}
