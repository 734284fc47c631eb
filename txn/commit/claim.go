//go:build !martinelli_page

package commit

import (
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// claimMark begins the key of a claim outside of ledger 0. The numbers of the ledger and the slot follow.
const claimMark = "@"

// ClaimOf returns the key of the record by which a silo claims a slot in a ledger. Each save of a grain reads that record,
// so a new claim fences the earlier silo. A slot that its grains have chosen has a claim in each ledger, because the ledger
// of a grain goes by the grain's hash.
func ClaimOf(kind string, slot, ledger int) StateKey {
	key := strconv.Itoa(slot)
	if ledger > 0 {
		key = claimMark + strconv.Itoa(ledger) + "/" + key
	}
	return StateKey{Grain: wire.NewID(kind, key), State: SlotState}
}

// ledgerOfClaim is the ledger of a record with the number SlotState.
func (r Router) ledgerOfClaim(k StateKey) int {
	rest, marked := strings.CutPrefix(k.Grain.Key(), claimMark)
	number, _, _ := strings.Cut(rest, "/")
	if n, _ := strconv.Atoi(number); marked && 0 < n && n <= r.Ledgers {
		return n
	}

	return 0
}
