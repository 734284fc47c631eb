package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// firstCopy is above the numbers of all fields.
const firstCopy = wire.ReminderState / 2

// CopyOf returns the number of the state in which the ledger keeps a copy of an indexed field that a provider has.
func CopyOf(field uint32) uint32 { return firstCopy + field }

// IsCopy says whether [CopyOf] has made a number.
func IsCopy(number uint32) bool { return number >= firstCopy && number < wire.ReminderState }
