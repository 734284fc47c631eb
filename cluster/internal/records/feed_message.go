package records

import (
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// FeedOp is what a [FeedRequest] asks for.
type FeedOp string

// The operations of a feed.
const (
	FeedSchemas FeedOp = "schemas" // the schemas, the number of ledgers, and the kinds of other providers
	FeedBegin   FeedOp = "begin"   // the point after which the replica keeps entries from now on
	FeedRead    FeedOp = "read"    // the entries after a point
	FeedCopy    FeedOp = "copy"    // a page of one kind's states, as of a point or later
	FeedKeep    FeedOp = "keep"    // nothing: one silo tells another that somebody reads
)

// FeedRequest is a step of a [Feed]. Any replica of the ledger may answer it, any number of times.
type FeedRequest struct {
	Op     FeedOp
	Ledger int
	After  commit.Point
	Kinds  []string // none: all
	// Until is where a read ends. Zero: after all that is committed now, and with Settled after all that is prepared now.
	Until   uint64
	Settled bool
	// From is the first state of a page.
	From Stored
}

// FeedReply answers a [FeedRequest].
type FeedReply struct {
	Cluster string
	Leader  string // the address of the replica that hears of entries first
	// Lost says that the replica lacks the entries after the point, or has another past.
	Lost bool

	Provided []string // the kinds whose saved states another provider keeps

	Entries []Entry      // only those that concern the reader
	Reached commit.Point // where the read goes on
	Until   uint64

	States []Stored
	Next   *Stored // nil after the last page
}

// Entry is what one entry of a ledger has done.
type Entry struct {
	commit.Point
	Steps   []Step
	Schemas bool `json:",omitempty"` // the answer to FeedSchemas may have changed
}

// Step is a commit.TrailStep.
type Step struct {
	Stage  commit.Stage `json:",omitempty"`
	Block  []byte       `json:",omitempty"` // the sum of one that spans ledgers
	Writes []Stored     `json:",omitempty"`
}

// Stored is a commit.Write.
type Stored struct {
	Kind    string
	Key     []byte
	Number  uint32
	Value   []byte `json:",omitempty"`
	Deleted bool   `json:",omitempty"`
}

// StoredOf shares the value with the write.
func StoredOf(w commit.Write) Stored {
	return Stored{w.Key.Grain.Kind(), []byte(w.Key.Grain.Key()), w.Key.State, w.Value, w.Delete}
}

// StateKey is that of the write.
func (s Stored) StateKey() commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(s.Kind, string(s.Key)), State: s.Number}
}

// FeedPage is about how many bytes a reply or a batch has, as Size counts them.
const FeedPage = 1 << 20

// Size is about how many bytes it takes in memory.
func (s Stored) Size() int { return 96 + len(s.Kind) + len(s.Key) + len(s.Value) }

// Size is about how many bytes it takes in memory.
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
