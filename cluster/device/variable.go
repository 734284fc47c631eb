package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// variable is what a device has of one variable: its base, its log, and what it shows. The parts of a Machine share these records.
// Each paragraph of fields names the part that explains it.
type variable struct {
	id      wire.ID
	lattice wire.NamingLattice // nil if this build lacks the kind: its changes are only handed in

	// Whether the device holds it. See holds.
	asked   bool   // the device is to hold it
	reason  reason // why it is to
	used    uint64 // holds.uses at the last use of this variable
	created bool   // it began empty here, and was onlyLocal at its last fetch; see create.go
	newKey  bool   // it was asked for after its range was listed, so it was empty at the cut of the bases then
	denied  string // why a silo has refused it
	barred  bool   // it was refused, and no silo has allowed it since: peers are not asked

	// Whether a refusal is older than a request of the application. See outdated.go.
	heldAt    uint64 // fetcher.last at the last Hold
	refusedBy uint64 // the number of the fetch that was refused last; 0 if the silo has revoked it unasked

	// The base. See bases.
	base      wire.Copyable // nil: empty
	complete  bool          // the base has arrived
	confirmed int64         // when a silo said last that it may be read
	broken    error         // why what was sent of it cannot be read
	receipts  []Receipt     // as of the base; the one that changed last is the last
	stored    storedBase
	kept      bool     // this build lacks the kind, and the store has a base; see undeclared.go
	unread    [][]byte // the deltas of that base

	// What the silo has sent, and is not in the base yet. See bases.
	staged        [][]byte
	early         [][]byte   // staged too: the deltas that came before the last hand-in was sent, and those of answers
	earlyComplete bool       // the base with the early deltas lacks no change that has an answer
	pieces        storedBase // the records of the staged deltas that a fetch has brought
	resumes       bool       // the header that was loaded counts on those records
	answered      []Receipt  // of the answers that the base lacks
	arrived       bool       // a fetch has ended

	// The changes that the base lacks. See changeLogs.
	log       []*entry
	flushed   uint64 // the turn up to which the ledger had applied the log when the store was loaded
	ofFriends int    // how many changes of friends it shows

	// What the application sees. See display.
	//
	// shown is the base with the log and the overlay; nil until it is needed. It keeps the dead dots that changes have left under
	// the names of their openings. rows is what each opening keeps for itself in shown, such as its row of a counter.
	shown   wire.Copyable
	rows    map[crdt.Actor][]byte
	overlay *overlay
	trail   *trail // nil until somebody watches

	// See fetcher.
	stale       bool   // a fetch is needed
	queued      bool   // it waits to be fetched
	fetch       uint64 // the number of the fetch that is under way
	awaitsRight bool   // its fetch was refused, and is repeated after the next hand-in; see create.go
	audit       audit

	// See handIns and queue.
	waits  string // why the silo does not serve it now
	paused bool   // it is not tried again yet
	parked bool   // its changes are handed in from its log, and not from the queue

	// See handBack.
	handBacks []*entry                        // the changes that wait to be handed back
	inquiries map[crdt.Actor]*commit.Answered // what the ledger has said of their sequences

	inbox []peerShare // what peers have sent during a hand-in; see peerInput
}

// entry is a change in a log, or on its way into one.
type entry struct {
	commit.Change
	position uint64        // in the store: the number in the key of its record
	turn     uint64        // grows along a log. Positions need not: a peer's change may overtake one that waits for the disk
	rank     uint64        // its first position, if HandBack has given it another
	own      bool          // this store has made it
	found    crdt.Findings // what computing its effect has last found out about the operation
	due      int           // of a peer's change: the tick until which it may be held back from other peers; see trees.go

	became     uint64   // of a hand-back: the dot that the ledger gave to its first; 0 if that is not known
	answeredAt int64    // of a hand-back: when it was acknowledged; 0 if it was not
	remakes    *refusal // of a draft: the refused change that it replaces

	notBefore int64 // its timestamp, if only a peer's clock has confirmed that; see dates.go

	ahead    bool // it was dated in the future when it was handed in
	timely   bool // it is known not to be dated in the future
	inquires bool // it is in no log, and only asks for a receipt
	exposed  bool // the ledger may have applied it without this device's knowledge
	hidden   bool // it is not shown: its group was refused, or a statement lists it as refused
	done     bool // the ledger has answered; Refusal says if it had no effect
	applied  bool // the store has that answer, and it is no refusal
	left     bool // it is in no log any more
}

// order returns a number that grows with the changes of a store, and that HandBack keeps.
func (e *entry) order() uint64 { return cmp.Or(e.rank, e.position) }

// after returns the index of the first entry of the log that is later than a turn.
func (v *variable) after(turn uint64) int {
	return sort.Search(len(v.log), func(i int) bool { return v.log[i].turn > turn })
}

// unanswered returns the log from its first change that has no answer.
func (v *variable) unanswered() []*entry {
	if i := slices.IndexFunc(v.log, func(e *entry) bool { return !e.done }); i >= 0 {
		return v.log[i:]
	}
	return nil
}

// inDoubt says whether the log has an exposed change without an answer. The changes of this store count only if own is set.
func (v *variable) inDoubt(own bool) bool {
	for _, e := range slices.Backward(v.log) {
		if e.exposed && !e.done && (own || !e.own) {
			return true
		}
	}

	return false
}

// onlyRelayed says that the device merely relays the changes of v, and that the silo has postponed them. Peers have made
// them all, and this build does not declare the variable.
func (v *variable) onlyRelayed() bool {
	return v.lattice == nil && v.waits != "" && !slices.ContainsFunc(v.log, func(e *entry) bool { return e.own })
}

func (v *variable) empty() wire.Copyable { return v.lattice.New().(wire.Copyable) }

func (v *variable) baseState() wire.Copyable {
	if v.base == nil {
		v.base = v.empty()
	}
	return v.base
}

func isEmpty(v *variable) bool { return v.base == nil || v.base.Hash() == 0 }

// sum joins deltas into one.
func (v *variable) sum(deltas [][]byte) ([]byte, error) {
	deltas = slices.DeleteFunc(slices.Clone(deltas), func(d []byte) bool { return len(d) == 0 })
	switch len(deltas) {
	case 0:
		return nil, nil
	case 1:
		return deltas[0], nil
	}

	return v.lattice.Sum(deltas)
}

// endSession forgets what was under way with the silo.
func (v *variable) endSession() {
	v.stale = v.stale || v.fetch != 0 // a part of it may be staged
	v.fetch = 0
	v.queued = false
	v.paused = false
	v.awaitsRight = false
}

// find returns the receipt of an opening; nil if there is none.
func find(receipts []Receipt, opening crdt.Actor) *Receipt {
	if i := slices.IndexFunc(receipts, func(r Receipt) bool { return r.Opening == opening }); i >= 0 {
		return &receipts[i]
	}
	return nil
}

// maxReceipts bounds the receipts that a base keeps. It needs them because peers may still send changes that the base
// contains.
const maxReceipts = 64

// merge merges r into the receipt of the same opening, and moves that to the end of receipts. It says whether r counts more
// changes than were known.
//
// A receipt may lack the refusals up to its Untold. If the known receipt counts that far, it fills the gap. Otherwise the
// merged receipt keeps r's Untold.
func merge(receipts *[]Receipt, r Receipt) bool {
	sum := Receipt{Opening: r.Opening}
	if old := find(*receipts, r.Opening); old != nil {
		sum = *old
	}

	if r.Count <= sum.Count {
		return false
	}

	if r.Untold > sum.Count {
		sum.Untold = r.Untold
	}

	// Merge takes the other receipt to be whole from its first refusal on.
	known := min(r.Untold, sum.Count)
	r.Refusals = slices.DeleteFunc(slices.Clone(r.Refusals), func(f commit.Refusal) bool { return f.Last <= known })
	before := sum.Refusals
	sum.Merge(r.Receipt)

	if len(before) > 0 && sum.Refusals[0].First > before[0].First { // Merge has dropped the oldest
		sum.Untold = max(sum.Untold, sum.Refusals[0].First-1)
	}

	*receipts = append(slices.DeleteFunc(*receipts, func(old Receipt) bool { return old.Opening == r.Opening }), sum)
	return true
}
