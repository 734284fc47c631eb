package commit

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Erase removes data from the ledger that no transaction can delete. Its result is Done, and it requires [DeleteFormat].
//
//pb:options append=body decode=decodeErase
type Erase struct {
	// Grain is the erased grain. If its first call has chosen its slot, the record of that choice moves to [HiddenPlace].
	Grain wire.ID `pb:"1=Kind 2=Key"`
	// Replies drops all stored replies, because it is unknown whose data they contain. The outcomes of their transactions are
	// kept.
	Replies bool `pb:"3"`
	// Variable indicates that Grain names a variable, which is deleted permanently.
	Variable bool `pb:"4"`
	// Reasons removes the texts from the denials (refusals with CauseDenied) in a batch of receipts, because it is unknown whom
	// they mention. It requires [ReasonsFormat]. If the result has a Reply, that is the From of the command for the next batch.
	Reasons bool   `pb:"5"`
	From    string `pb:"6"`
}

// ReasonsFormat is the first format with Erase.Reasons.
const ReasonsFormat = formatV7

const tagErase = 16

func (Erase) tag() protowire.Number { return tagErase }

// eraser applies [Erase]. It knows which parts of the ledger may contain a name or a value of the application. Its methods are in
// erase_apply.go, which browser builds omit.
type eraser struct {
	records   systemRecords // hold the slots that grains have chosen
	taps      *taps
	progress  *progress
	outcomes  *outcomes
	variables *variables
	deleted   deletedVariables
	devices   *devices
}

// deletedVariables records which variables are deleted, and since when. Its methods are in erase_variables.go, which browser builds omit.
type deletedVariables struct{ records systemRecords }

// In returns the tag under which the ledger records a deletion that came from another region without the variable's key. The tag
// matches only a variable of the given kind, so no region can delete a local variable of another region.
func (t Tag) In(kind string) Tag { return TagOf(wire.NewID(deletedKind, string(t[:])+kind)) }
