package ledgers

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// internalKindPrefix is the prefix of the kinds of the records that silos keep in the ledger for their own use.
const internalKindPrefix = "martinelli."

// IsOwnKind reports whether a kind belongs to the silos' own records, and not to an application package with the same name.
func IsOwnKind(declared map[string]wire.Kind, kind string) bool {
	return strings.HasPrefix(kind, internalKindPrefix) && declared[kind].Name() == ""
}

// IsOwnRecord reports whether a record of the ledger is one that only silos write.
func IsOwnRecord(key commit.StateKey) bool {
	return key.State == wire.PlaceState && strings.HasPrefix(key.Grain.Kind(), internalKindPrefix)
}

// PeerKeyRecord is where the ledger keeps the key from which peer tickets are derived. Those let the devices of one principal
// trust each other, and are unrelated to the tickets of proposers. No grain has its kind, and only silos may load records.
var PeerKeyRecord = commit.StateKey{Grain: wire.NewID("martinelli.peers", ""), State: wire.PlaceState}
