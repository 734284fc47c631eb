//go:build !martinelli_page

package commit

import (
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// claimPrefix begins the key of a claim outside of ledger 0. It is followed by the numbers of the ledger and the slot.
const claimPrefix = "@"

// ClaimOf returns the key of the record by which a silo claims a slot in a ledger. Every save of a grain's durable state reads
// that record, so a new claim fences off the previous silo. For some kinds, a grain's first call chooses its slot. A slot of such
// a kind has a claim in each ledger, because a grain's ledger is still determined by the hash of its name.
func ClaimOf(kind string, slot, ledger int) StateKey {
	key := strconv.Itoa(slot)
	if ledger > 0 {
		key = claimPrefix + strconv.Itoa(ledger) + "/" + key
	}
	return StateKey{Grain: wire.NewID(kind, key), State: SlotState}
}

// ledgerOfClaim returns the ledger that stores a record with the state number SlotState.
func (r Router) ledgerOfClaim(k StateKey) int {
	rest, hasPrefix := strings.CutPrefix(k.Grain.Key(), claimPrefix)
	number, _, _ := strings.Cut(rest, "/")
	if n, _ := strconv.Atoi(number); hasPrefix && 0 < n && n <= r.Ledgers {
		return n
	}

	return 0
}
