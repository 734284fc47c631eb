package records

import (
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the messages of a feed (change data capture). A point is a position in a ledger's log, with a hash of the log up to
// that position. A transaction that spans ledgers is prepared during the first phase of its two-phase commit.

// FeedOp is what a [FeedRequest] asks for.
type FeedOp string

// The operations of a feed.
const (
	FeedSchemas FeedOp = "schemas" // the schemas, the number of ledgers, and the kinds that other providers store
	FeedBegin   FeedOp = "begin"   // the point after which the replica keeps entries from now on
	FeedRead    FeedOp = "read"    // the entries after a point
	FeedCopy    FeedOp = "copy"    // a page of one kind's states, as of a point or later
	FeedKeep    FeedOp = "keep"    // a keep-alive: one silo tells another that a feed is being read
)

// FeedRequest is a step of a [Feed]. Any replica of the ledger may answer it, any number of times.
type FeedRequest struct {
	Op     FeedOp
	Ledger int
	After  commit.Point
	Kinds  []string // empty means all kinds
	// Until is the position at which a read ends. Zero means after everything that is committed now, or, with Settled, after
	// everything that is prepared now.
	Until   uint64
	Settled bool
	// From is the first state of a page.
	From Stored
}

// FeedReply answers a [FeedRequest].
type FeedReply struct {
	Cluster string
	Leader  string // the address of the replica that learns of entries first
	// Lost reports whether the replica lacks the entries after the requested point, or has a different history.
	Lost bool

	Provided []string // the kinds whose states a provider other than the ledger stores

	Entries []Entry      // only those that concern the reader
	Reached commit.Point // where the next read continues
	Until   uint64

	States []Stored
	Next   *Stored // nil after the last page
}

// Entry describes the effects of one entry of a ledger's log.
type Entry struct {
	commit.Point
	Steps   []Step
	Schemas bool `json:",omitempty"` // the answer to FeedSchemas may have changed
}

// Step is one transaction, or one phase of a two-phase commit, in a log entry. It is the JSON form of a commit.TrailStep.
type Step struct {
	Stage  commit.Stage `json:",omitempty"`
	Block  []byte       `json:",omitempty"` // the hash that identifies a transaction that spans ledgers
	Writes []Stored     `json:",omitempty"`
}

// Stored is the JSON form of a commit.Write.
type Stored struct {
	Kind    string
	Key     []byte
	Number  uint32
	Value   []byte `json:",omitempty"`
	Deleted bool   `json:",omitempty"`
}

// StoredOf converts a write. The result shares its Value with the write.
func StoredOf(w commit.Write) Stored {
	return Stored{w.Key.Grain.Kind(), []byte(w.Key.Grain.Key()), w.Key.State, w.Value, w.Delete}
}

// StateKey returns the key that the write changes.
func (s Stored) StateKey() commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(s.Kind, string(s.Key)), State: s.Number}
}

// FeedPage is the approximate size of a reply or a batch, in bytes as Size counts them.
const FeedPage = 1 << 20

// Size returns the approximate size of the write in memory, in bytes.
func (s Stored) Size() int { return 96 + len(s.Kind) + len(s.Key) + len(s.Value) }

// Size returns the approximate size of the entry in memory, in bytes.
func (e Entry) Size() int {
	size := 96
	for _, step := range e.Steps {
		size += 96
		for _, w := range step.Writes {
			size += w.Size()
		}
	}

	return size
}
