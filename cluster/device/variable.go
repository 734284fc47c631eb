package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// See doc.go for the terms that this file uses.

// variable is a device's state for one variable: its base, its log, and what it shows. The components of a Machine share these
// records. Each group of fields points to the type or the file that explains it.
type variable struct {
	id      wire.ID
	lattice wire.NamingLattice // nil if this build lacks the kind; its changes are then only pushed

	// Whether the device holds the variable. See holds.
	requested    bool   // a hold has been requested, whether or not the base has arrived
	reason       reason // why the device holds it
	used         uint64 // holds.uses at the last use of this variable
	created      bool   // it was created empty here, and was onlyLocal at its last fetch; see hold_create.go
	newKey       bool   // it was requested after its range was listed, so it was empty at the bases' cut at that time
	denied       string // why a silo has denied it
	accessDenied bool   // it was denied, and no silo has allowed it since, so peers are not asked for it

	// Whether a denial is older than a request of the application. See hold_retry.go.
	heldAt        uint64 // fetcher.last at the last Hold
	deniedByFetch uint64 // the number of the last denied fetch; 0 if the silo revoked it without a fetch

	// The base. See bases.
	base             wire.Copyable // nil means empty
	complete         bool          // the base has arrived
	confirmed        int64         // when a silo last allowed the device to read it
	decodeErr        error         // why the received data cannot be decoded
	receipts         []Receipt     // the receipts of the base, with the most recently changed one last
	stored           storedBase
	hasUndecodedBase bool     // this build lacks the kind, and the store has a base; see variable_undeclared.go
	undecoded        [][]byte // the deltas of that base

	// What the silo has sent that is not in the base yet. See bases.
	staged        [][]byte
	early         [][]byte   // also staged: the deltas that arrived before the last push was sent, and those in answers
	earlyComplete bool       // the base joined with early contains every answered change
	chunks        storedBase // the records of the staged deltas from a fetch
	chunksValid   bool       // the loaded metadata record relies on those records
	answered      []Receipt  // the receipts from answers that the base lacks
	fetchEnded    bool       // a fetch has ended, and the staged deltas have not been merged since

	// The changes that the base lacks. See changeLogs.
	log           []*entry
	appliedUpTo   uint64 // the ordinal up to which the ledger had applied the log when the store was loaded
	friendChanges int    // how many changes from friends it shows

	// What the application sees. See visibleState.
	//
	// shown is the base joined with the log and the overlay (a local layer: see Machine.Overlay), and is nil until it is needed.
	// It keeps the removed dots that changes have left behind under the names of their openings. writerStates contains each
	// opening's writer state in shown: its private data, such as its own total in a counter.
	shown        wire.Copyable
	writerStates map[crdt.Actor][]byte
	overlay      *overlay
	deltaBuffer  *deltaBuffer // the latest deltas of shown, for watchers; nil until there is a watcher

	// See fetcher.
	stale            bool   // a fetch is needed
	queued           bool   // it waits to be fetched
	fetch            uint64 // the number of the fetch in flight
	awaitsPermission bool   // its fetch was denied, and is repeated after the next push; see hold_create.go
	audit            audit

	// See pusher and queue.
	waitReason string // why the silo does not serve it now
	paused     bool   // it waits for its next attempt
	parked     bool   // its changes are pushed from its log instead of from the queue

	// See resubmitter.
	resubmissions  []*entry                        // the changes that wait to be resubmitted
	receiptQueries map[crdt.Actor]*commit.Answered // the ledger's answers about their sequences

	inbox []peerShare // what peers have sent during a push; see peerInput
}

// entry is a change in a log, or on its way into one.
type entry struct {
	commit.Change
	position      uint64        // in the store: the number in the key of its record
	ordinal       uint64        // a sequence number that increases along a log; positions need not, because a peer's change may overtake a draft
	originalOrder uint64        // its original position, if HandBack has assigned another
	own           bool          // this store made it
	findings      crdt.Findings // what the last computation of its effect found out about the operation
	holdBackUntil int           // for a peer's change: the tick until which sending it to other peers may be delayed; see peers_trees.go

	ledgerDot  uint64   // for a resubmission: the ledger dot of its first dot; 0 if unknown
	answeredAt int64    // for a resubmission: when it was acknowledged; 0 if it was not
	redoes     *refusal // for a draft: the refused change that it replaces

	notBefore int64 // its timestamp, if only a peer's clock has confirmed it; see change_timestamps.go

	ahead          bool // its timestamp was in the future when it was pushed
	timestampOK    bool // its timestamp is known not to be in the future
	isReceiptQuery bool // it is not in a log, and only asks for a receipt
	maybeApplied   bool // the ledger may have applied it without this device's knowledge
	hidden         bool // it is not shown: its group was refused, or a statement lists it as refused
	done           bool // the ledger has answered; Refusal is set if the change had no effect
	applied        bool // that answer is stored, and is not a refusal
	removed        bool // it has been removed from its log
}

// order returns a number that increases with each change of a store, and that HandBack preserves.
func (e *entry) order() uint64 { return cmp.Or(e.originalOrder, e.position) }

// indexAfter returns the index of the first entry of the log that is later than an ordinal.
func (v *variable) indexAfter(ordinal uint64) int {
	return sort.Search(len(v.log), func(i int) bool { return v.log[i].ordinal > ordinal })
}

// unanswered returns the log from its first change that has no answer.
func (v *variable) unanswered() []*entry {
	if i := slices.IndexFunc(v.log, func(e *entry) bool { return !e.done }); i >= 0 {
		return v.log[i:]
	}
	return nil
}

// inDoubt reports whether the log has a change that has no answer, and that the ledger may have applied. The changes of this store
// are considered only if includeOwn is set.
func (v *variable) inDoubt(includeOwn bool) bool {
	for _, e := range slices.Backward(v.log) {
		if e.maybeApplied && !e.done && (includeOwn || !e.own) {
			return true
		}
	}

	return false
}

// onlyRelayed reports whether the device merely relays the changes of v, and the silo has postponed them. Peers have made them
// all, and this build does not declare the variable.
func (v *variable) onlyRelayed() bool {
	return v.lattice == nil && v.waitReason != "" && !slices.ContainsFunc(v.log, func(e *entry) bool { return e.own })
}

func (v *variable) empty() wire.Copyable { return v.lattice.New().(wire.Copyable) }

func (v *variable) baseState() wire.Copyable {
	if v.base == nil {
		v.base = v.empty()
	}
	return v.base
}

func isEmpty(v *variable) bool { return v.base == nil || v.base.Hash() == 0 }

// joinDeltas joins deltas into one.
func (v *variable) joinDeltas(deltas [][]byte) ([]byte, error) {
	deltas = slices.DeleteFunc(slices.Clone(deltas), func(d []byte) bool { return len(d) == 0 })
	switch len(deltas) {
	case 0:
		return nil, nil
	case 1:
		return deltas[0], nil
	}

	return v.lattice.Sum(deltas)
}

// endSession forgets the requests that were in flight to the silo.
func (v *variable) endSession() {
	v.stale = v.stale || v.fetch != 0 // part of the fetch may be staged
	v.fetch = 0
	v.queued = false
	v.paused = false
	v.awaitsPermission = false
}

// findReceipt returns the receipt of an opening, or nil if there is none.
func findReceipt(receipts []Receipt, opening crdt.Actor) *Receipt {
	if i := slices.IndexFunc(receipts, func(r Receipt) bool { return r.Opening == opening }); i >= 0 {
		return &receipts[i]
	}
	return nil
}

// maxReceipts bounds the receipts that a base keeps. They are needed because peers may still send changes that the base contains.
const maxReceipts = 64

// mergeReceipt merges r into the receipt of the same opening, and moves that to the end of receipts. It reports whether r covers more
// changes than were known.
//
// A receipt may lack the refusals of the changes with numbers up to Receipt.Untold. If the known receipt's Count reaches that
// far, it fills the gap. Otherwise the merged receipt keeps r's Untold.
func mergeReceipt(receipts *[]Receipt, r Receipt) bool {
	merged := Receipt{Opening: r.Opening}
	if old := findReceipt(*receipts, r.Opening); old != nil {
		merged = *old
	}

	if r.Count <= merged.Count {
		return false
	}

	if r.Untold > merged.Count {
		merged.Untold = r.Untold
	}

	// Merge assumes that the other receipt is complete from its first refusal onwards.
	known := min(r.Untold, merged.Count)
	r.Refusals = slices.DeleteFunc(slices.Clone(r.Refusals), func(f commit.Refusal) bool { return f.Last <= known })
	before := merged.Refusals
	merged.Merge(r.Receipt)

	if len(before) > 0 && merged.Refusals[0].First > before[0].First { // Merge has dropped the oldest refusals
		merged.Untold = max(merged.Untold, merged.Refusals[0].First-1)
	}

	*receipts = append(slices.DeleteFunc(*receipts, func(old Receipt) bool { return old.Opening == r.Opening }), merged)
	return true
}
