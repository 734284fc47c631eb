package device

import (
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// variable is what a device has of one variable.
type variable struct {
	id      wire.ID
	lattice wire.NamingLattice // nil if this build lacks the kind: its changes are only handed in

	unread    [][]byte // the deltas of the base, if it is kept
	kept      bool     // this build lacks the kind, and the store has a base
	asked     bool     // the device is to hold it
	reason    reason   // why
	used      uint64   // the machine's count of uses, at the last of this variable
	complete  bool     // the base has arrived
	created   bool     // it began empty here, and was unborn at its last fetch; see create.go
	newKey    bool     // it was asked for after its range was listed, so it was empty at the cut of the bases then
	dormant   bool     // it is in link.dormant
	confirmed int64    // when a silo said last that it may be read
	denied    string   // why a silo has refused it
	barred    bool     // it was refused, and no silo has allowed it since: peers are not asked
	broken    error    // why what was sent of it cannot be read

	base     wire.Copyable // nil: empty
	receipts []Receipt     // as of the base; the one that changed last is the last
	stored   storedBase
	log      []*entry
	flushed  uint64 // the turn up to which earlier openings have had the log applied
	overlay  *overlay
	audit    audit

	ofFriends int // how many changes of friends it shows

	// shown is the base with the log and the overlay; nil until it is needed. It has what changes under the names of
	// their openings have left behind, dead. rows is what each opening keeps for itself in it.
	shown wire.Copyable
	rows  map[crdt.Actor][]byte
	trail *trail // nil until somebody watches

	// What the silo has sent, and is not in the base yet.
	staged   [][]byte
	early    [][]byte   // staged too: what has come before the last hand-in left, and the deltas of answers
	sure     bool       // the base with these lacks no change that has an answer
	pieces   storedBase // the records of those that a fetch has brought
	resumes  bool       // the header that was loaded counts on them
	answered []Receipt
	arrived  bool   // a fetch has ended
	stale    bool   // a fetch is needed
	queued   bool   // it waits to be fetched
	fetch    uint64 // the number of the fetch that is under way
	waits    string // why the silo does not serve it now
	paused   bool   // it is not tried again yet
	parked   bool   // its changes are handed in from its log, and not from the queue

	// See handback.go.
	back      []*entry
	inquiries map[crdt.Actor]*commit.Answered

	inbox []shared // what peers have sent during a hand-in
}

// entry is a change in a log.
type entry struct {
	commit.Change
	place uint64 // in the store
	turn  uint64 // grows along a log. Places need not: a peer's change may overtake one that waits for the disk
	rank  uint64 // its first place, if HandBack has given it another
	own   bool   // this store has made it
	found crdt.Findings
	due   int // of a peer's change: the tick until which lazy links hold it back

	became     uint64   // in a back: the ledger's dot that its first was; 0 if that is not known
	answeredAt int64    // in a back: when it was acknowledged; 0 if it was not
	remakes    *refusal // whose place a draft takes

	notBefore int64 // its timestamp, if only a peer's clock has confirmed that; see dates.go

	ahead    bool // it was dated in the future when it was handed in
	timely   bool // it is known not to be
	inquires bool // it is in no log, and only asks for a receipt
	exposed  bool
	hidden   bool // another change of its group was refused
	done     bool // the ledger has answered; Refusal says if it had no effect
	applied  bool // the store has that answer, and it is no refusal
	left     bool // it is in no log any more
}

// overlay is what processes have written on this device.
type overlay struct {
	actor crdt.Actor
	own   []byte
	state wire.Object
}

// after returns the index of the first entry of the log that is later than a turn.
func (v *variable) after(turn uint64) int {
	return sort.Search(len(v.log), func(i int) bool { return v.log[i].turn > turn })
}

func (v *variable) empty() wire.Copyable { return v.lattice.New().(wire.Copyable) }

func (v *variable) baseState() wire.Copyable {
	if v.base == nil {
		v.base = v.empty()
	}
	return v.base
}

// view returns what the device shows.
func (m *Machine) view(v *variable) wire.Copyable {
	if v.shown == nil && len(v.log)+v.ofFriends == 0 && v.overlay == nil {
		return v.baseState()
	}
	return m.apart(v)
}

// apart returns what the device shows, in another object than the base.
func (m *Machine) apart(v *variable) wire.Copyable {
	if v.shown != nil {
		return v.shown
	}
	v.shown, v.rows = v.baseState().Clone(), map[crdt.Actor][]byte{}
	shownAs := namesBefore(v.answered)
	for _, e := range v.log {
		both := *e
		if e.own && len(shownAs) > 0 {
			both.Op = v.observingAlso(e.Op, shownAs)
		}
		v.join(m.nextEffect(v, &both))
		e.found = both.found
	}
	if v.ofFriends > 0 {
		m.friends.layer(v)
	}
	if v.overlay != nil {
		v.join(v.overlay.state.State())
	}
	return v.shown
}

// join joins a delta into what is shown, and returns the novelty.
func (v *variable) join(delta []byte) []byte {
	if len(delta) == 0 {
		return nil
	}
	novelty, _ := v.shown.Join(delta) // the variable's own type has just encoded it
	return novelty
}

// nextEffect returns the delta of the entry that follows those that are shown.
func (m *Machine) nextEffect(v *variable, e *entry) []byte {
	delta, own := m.effect(v, e, v.rows[e.Opening.Name], false)
	v.rows[e.Opening.Name] = own
	return delta
}

// effect returns the delta that shows an entry. One that this build cannot apply shows nothing, and the ledger decides
// about it. Writes are signed by the ledger already, so that they are equal to those that it will make.
func (m *Machine) effect(v *variable, e *entry, own []byte, withdraw bool) (delta, newOwn []byte) {
	if e.hidden {
		return nil, own
	}
	naming := &crdt.Naming{After: e.After, Writer: commit.Actor, Withdraw: withdraw, Became: func(r crdt.Run, each func(crdt.Run)) error {
		each(r)
		if m.friends != nil {
			m.friends.otherName(v, r, each)
		}
		if receipt := find(v.receipts, r.Actor); receipt != nil && !m.config.faults.untranslated.On() {
			_ = receipt.Became(r, commit.Actor, each) // the rest is still in the log
		}
		return nil
	}}
	delta, newOwn, err := v.lattice.EffectAs(e.Opening.Name, own, e.Op, naming)
	if e.found = naming.Found; err != nil || e.found.Online != "" {
		return nil, own
	}
	return delta, newOwn
}

func find(receipts []Receipt, opening crdt.Actor) *Receipt {
	if i := slices.IndexFunc(receipts, func(r Receipt) bool { return r.Opening == opening }); i >= 0 {
		return &receipts[i]
	}
	return nil
}

// maxReceipts is of how many openings a variable remembers that its base has their changes. Peers may still hold those.
const maxReceipts = 64

// merge adds a receipt, and says whether it was news.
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

// show appends an entry to the log.
func (m *Machine) show(v *variable, e *entry) {
	if v.lattice != nil && (v.shown != nil || v.trail != nil) {
		m.apart(v)
		v.trail.add(v.join(m.nextEffect(v, e)))
	}
	m.log(v, e)
	m.appear(v)
	if m.friends != nil {
		m.friends.logged(v, e)
	}
	m.changed(v)
}

func (m *Machine) log(v *variable, e *entry) {
	m.turns++
	m.countLogged(v)
	if e.turn, v.log = m.turns, append(v.log, e); !v.parked {
		m.queue = append(m.queue, e)
	} else if m.silo != nil && !v.paused {
		m.silo.retry = true
	}
	m.noteOrder(e)
}

func (m *Machine) countLogged(v *variable) {
	if m.pending++; v.lattice == nil {
		m.unshown++
	}
}

// rebuild has what is shown made anew, when something has to leave it that no delta can take back.
func (v *variable) rebuild() { v.shown, v.rows, v.trail = nil, nil, nil }

// advance brings what is shown up to a base that has got a novelty, and that has taken over some entries of the log. It
// costs what has changed, unless an entry was refused, has added to a counter, or has got another timestamp.
func (m *Machine) advance(v *variable, novelty []byte, taken []*entry, renamed bool) {
	if v.ofFriends > 0 { // they may have observed what has other names now
		v.rebuild()
		return
	}
	if v.shown == nil {
		if len(taken)+len(v.log) > 0 || v.overlay != nil {
			v.rebuild()
		}
		v.trail.add(novelty)
		return
	}
	deltas := [][]byte{novelty}
	for _, e := range taken {
		back, _ := m.effect(v, e, nil, true)
		dots := e.Last > e.After || e.found.Observed
		if e.Refusal != 0 || e.found.Rows || dots && e.found.Stamps || !dots && len(back) > 0 && !v.baseState().Covers(back) {
			v.rebuild()
			return
		}
		deltas = append(deltas, back)
	}
	for _, e := range v.log {
		if !renamed {
			break
		}
		if !e.found.Observed {
			continue
		}
		if e.found.Rows {
			v.rebuild()
			return
		}
		again, _ := m.effect(v, e, nil, false)
		deltas = append(deltas, again)
	}
	// As one delta, so that no watcher sees an element leave under one name and come back under another.
	sum, _ := v.sum(deltas)
	v.trail.add(v.join(sum))
}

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

// trail is the last novelties of what a variable shows.
type trail struct {
	id, first uint64
	novelties [][]byte
	bytes     int
}

// trailBytes bounds a trail. A watcher that is further behind reads the state.
const trailBytes = 256 << 10

func (t *trail) add(novelty []byte) {
	if t == nil || len(novelty) == 0 {
		return
	}
	t.novelties = append(t.novelties, novelty)
	for t.bytes += len(novelty); t.bytes > trailBytes; t.first++ {
		t.bytes -= len(t.novelties[0])
		t.novelties[0] = nil
		t.novelties = t.novelties[1:]
	}
}
