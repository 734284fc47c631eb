package commit

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Erase takes out of the ledger what no block can delete. It is answered Done, and requires [DeleteFormat].
//
//pb:options append=body decode=decodeErase
type Erase struct {
	// Grain is the erased grain. The record of the slot that it has chosen moves to [HiddenPlace].
	Grain wire.ID `pb:"1=Kind 2=Key"`
	// Replies drops all kept replies, because nobody knows whose data they have. What became of their blocks stays.
	Replies bool `pb:"3"`
	// Variable says that Grain names a variable, which is deleted for good.
	Variable bool `pb:"4"`
	// Reasons takes the texts out of the denials in some receipts, because nobody knows whom they name. It requires
	// [ReasonsFormat]. The answer's Reply, if there is one, is the From of the next command.
	Reasons bool   `pb:"5"`
	From    string `pb:"6"`
}

// ReasonsFormat is the first format with Erase.Reasons.
const ReasonsFormat = formatV7

const tagErase = 16

func (Erase) tag() protowire.Number { return tagErase }

// eraser applies [Erase]. It knows which parts of the ledger may have a name or a value of the application. Its methods are in
// eraser.go, which pages are built without.
type eraser struct {
	records   ownRecords // have the chosen slots
	taps      *taps
	progress  *progress
	outcomes  *outcomes
	variables *variables
	deleted   deletedVariables
	devices   *devices
}

// deletedVariables knows which variables are deleted, and since when. Its methods are in deleted.go, which pages are built without.
type deletedVariables struct{ records ownRecords }

// In returns the tag under which a deletion is recorded that has come from another region without a name. It fits only a variable
// of that kind, so no region can delete a local variable of another.
func (t Tag) In(kind string) Tag { return TagOf(wire.NewID(deletedKind, string(t[:])+kind)) }
