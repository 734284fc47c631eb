package ledgers

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ownKinds begins the kinds of the records that silos keep in the ledger.
const ownKinds = "martinelli."

// IsOwnKind says whether a kind is that of such records, and not of an application's package with that name.
func IsOwnKind(declared map[string]wire.Kind, kind string) bool {
	return strings.HasPrefix(kind, ownKinds) && declared[kind].Name() == ""
}

// IsOwnRecord says whether a record of the ledger is one that only silos write.
func IsOwnRecord(key commit.StateKey) bool {
	return key.State == wire.PlaceState && strings.HasPrefix(key.Grain.Kind(), ownKinds)
}

// PeerKeyRecord is where the ledger keeps the key from which the tickets of edge nodes are derived. No grain has its
// kind, and only silos may load records.
var PeerKeyRecord = commit.StateKey{Grain: wire.NewID("martinelli.peers", ""), State: wire.PlaceState}
