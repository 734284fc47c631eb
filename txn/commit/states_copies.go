package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// An indexed field is a field of a grain that dataflow graphs can read (wire.Index). If a provider outside of the ledger stores
// such a field, the ledger keeps a copy of its value, under a state number that is derived from the field's number.
//
// firstCopy is the first state number for these copies. It is greater than every field number.
const firstCopy = wire.ReminderState / 2

// CopyOf returns the number of the state in which the ledger keeps its copy of an indexed field that is stored by a provider.
func CopyOf(field uint32) uint32 { return firstCopy + field }

// IsCopy reports whether number is a result of [CopyOf].
func IsCopy(number uint32) bool { return number >= firstCopy && number < wire.ReminderState }
