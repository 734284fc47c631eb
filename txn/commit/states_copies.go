package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// firstCopy is the first state number for copies. It is greater than every field number.
const firstCopy = wire.ReminderState / 2

// CopyOf returns the number of the state in which the ledger keeps its copy of an indexed field that is stored by a provider.
func CopyOf(field uint32) uint32 { return firstCopy + field }

// IsCopy reports whether number is a result of [CopyOf].
func IsCopy(number uint32) bool { return number >= firstCopy && number < wire.ReminderState }
