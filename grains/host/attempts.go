package host

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the participant's side of atomic blocks. A call in a block joins its attempt to the attemptTable (enter.go),
// and each read and write is added to the attempt's record for that activation (state.go). The records go back to the
// coordinator with the replies. The coordinator's notices come to tell, which applies them to each visited activation, and
// so frees its lock. monitor.go asks about attempts whose notices do not come.

// attemptTable knows the attempts of atomic blocks that have come to this silo, until their outcome is known. It
// records what each has read and written at each activation, and takes the coordinator's notices to those activations.
// Its lock is never held while another is taken.
type attemptTable struct {
	config *Config
	faults *faults
	table  *table // numbers the visits
	lines  *lines
	epoch  uint64 // random; added to the numbers of visits, so that they differ from those of other hosts

	mu       sync.Mutex
	attempts map[commit.Attempt]*attempt
	// over has the addresses of the coordinators of the last attempts that were aborted. A call may arrive after the news
	// of its attempt's end, and must not take what nobody would release.
	over        link.Ended[string]
	closed      bool // the host has ended: no attempt is let in
	cachedBytes int  // of the values that snapshot reads have cached; at most cacheBytes

	spare []*attempt // cleared, and used again while they are in the processor's caches
	parts recordParts
}

// maxSpareAttempts bounds attemptTable.spare.
const maxSpareAttempts = 256

// attempt is what this silo knows of one attempt.
type attempt struct {
	coordinator string
	visits      []*visit
	first       visit     // storage for the first visit, which saves an allocation
	room        [2]*visit // likewise, the first backing array of visits
	planned     bool      // it has a plan, and may be in the lines of grains
	submitted   bool
	wounded     bool      // an older block needs what it holds here
	asked       bool      // a question about it is on its way to its coordinator
	heard       time.Time // when it, or its coordinator, gave the last sign of life
	missed      int       // so many questions since then were not answered

	snapshot *snapshotReads // nil unless it has read without a lock
}

// visit is what one attempt did at one activation.
type visit struct {
	at       *activation
	record   commit.Record
	reported bool         // the record has been given to the attempt's branch
	branch   *link.Branch // of the attempt's call whose turn began or ended last
	ends     bool         // the activation is deactivated when the attempt is submitted or over
}

// expect notes an attempt that may be wounded here though it has visited no grain.
func (p *attemptTable) expect(a commit.Attempt, coordinator string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.get(a, coordinator)
}

// addPlanned notes an attempt that has entered the lines of grains. It returns false if the attempt is over.
func (p *attemptTable) addPlanned(a commit.Attempt, coordinator string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.isOver(a, coordinator) || p.closed {
		return false
	}

	p.get(a, coordinator).planned = true
	return true
}

// isOver says whether that coordinator is known to have aborted the attempt. p.mu is held.
func (p *attemptTable) isOver(a commit.Attempt, coordinator string) bool {
	by, over := p.over.Get(a)
	return over && by == coordinator
}

// get returns the entry of an attempt, which it adds if there is none. p.mu is held.
func (p *attemptTable) get(a commit.Attempt, coordinator string) *attempt {
	at := p.attempts[a]
	if at == nil {
		if last := len(p.spare) - 1; last >= 0 {
			at = p.spare[last]
			p.spare = p.spare[:last]
		} else {
			at = new(attempt)
		}

		at.coordinator, at.heard, at.visits = coordinator, time.Now(), at.room[:0]
		p.attempts[a] = at
	}

	return at
}

// join notes that an attempt is about to run at an activation, or to wait for it. It returns errOver if the attempt
// must not.
func (p *attemptTable) join(a commit.Attempt, coordinator string, at *activation) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.isOver(a, coordinator) && !p.faults.admitLate.On() || p.closed {
		return errOver
	}

	t := p.attempts[a]
	if t == nil {
		t = p.get(a, coordinator)
	} else if coordinator != p.config.Addr {
		t.heard = time.Now()
		t.missed = 0
	}

	p.visit(t, at)
	return nil
}

// shareChanges gives a branch the operations on variables that the attempt's other calls of the activation knew. The caller
// may not have had them yet, if it has made the calls concurrently. It is called when a turn begins, and again when it ends,
// because nested or interleaved turns may have begun in between.
func (p *attemptTable) shareChanges(in *link.Branch, at *activation) {
	var previous *link.Branch
	p.mu.Lock()
	if t := p.attempts[in.Holder.Attempt]; t != nil {
		if v := t.visitOf(at); v != nil {
			previous = v.branch
			v.branch = in
		}
	}
	p.mu.Unlock()

	if previous != nil && previous != in {
		in.Inherit(previous)
	}
}

// deactivateAfter has an activation end when an attempt is submitted or over. It returns false if the attempt has got that far.
func (p *attemptTable) deactivateAfter(a commit.Attempt, at *activation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	t := p.attempts[a]
	if t == nil || t.submitted {
		return false
	}

	v := t.visitOf(at)
	if v != nil {
		v.ends = true
	}
	return v != nil
}

// visitOf returns the attempt's visit of an activation, or nil.
func (t *attempt) visitOf(at *activation) *visit {
	for _, v := range t.visits {
		if v.at == at {
			return v
		}
	}

	return nil
}

// Over notes that the coordinator at that address has aborted an attempt.
func (h *Host) Over(coordinator string, a commit.Attempt) { h.attempts.noteOver(coordinator, a) }

func (p *attemptTable) noteOver(coordinator string, a commit.Attempt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.over.Get(a); !known {
		p.over.Put(a, coordinator)
	}
}

// age forgets old aborts, and the values of snapshot reads that have expired.
func (p *attemptTable) age() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.over.Age()
	now := time.Now()
	for _, t := range p.attempts {
		p.evict(t, func(v commit.Loaded) bool { return !now.Before(v.Until) })
	}
}

// visit returns the attempt's visit of an activation, which it adds if there is none. p.mu is held.
func (p *attemptTable) visit(t *attempt, at *activation) *visit {
	if v := t.visitOf(at); v != nil {
		return v
	}

	// If an attempt was taken for lost and comes back, what it did here before is forgotten. Its coordinator sees that,
	// because the visit has another number.
	number := p.epoch
	if !p.faults.reuseVisitNumber.On() {
		number += uint64(p.table.number(at.shard))
		p.table.shards[at.shard].visits.Add(1)
	}

	v := &t.first
	if len(t.visits) > 0 {
		v = new(visit)
	}

	*v = visit{at: at, record: commit.Record{Participant: commit.Participant{Node: p.config.Addr, Grain: at.participant(number), Activation: number}}}
	t.visits = append(t.visits, v)
	return v
}

var (
	// errOver: the attempt has ended on this silo. What it did here before may be forgotten, so it must not commit.
	errOver = fmt.Errorf("the atomic block's attempt is over here: %w", wire.ErrAborted)
	// errTwoVersions: the attempt has seen another version of the state, and may have computed something from it.
	errTwoVersions = fmt.Errorf("the state has changed under the atomic block: %w", wire.ErrAborted)
)

// change changes the record of an attempt. It returns errOver if the attempt has ended meanwhile.
func (p *attemptTable) change(a commit.Attempt, at *activation, do func(*commit.Record) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	t := p.attempts[a]
	if t == nil {
		return errOver
	}

	v := p.visit(t, at)

	// Records may reach the coordinator twice, or out of order. It keeps the highest revision.
	v.record.Revision++
	return do(&v.record)
}

// read notes which version of a state the attempt sees. It may see only one, because the ledger validates only one.
func (p *attemptTable) read(a commit.Attempt, at *activation, r commit.Read) error {
	return p.change(a, at, func(rec *commit.Record) error {
		for _, had := range rec.Reads {
			switch {
			case had.Key != r.Key:
			case had.Version == r.Version || p.faults.readTwice.On():
				return nil
			default:
				return errTwoVersions
			}
		}

		rec.Reads = addPart(&p.parts.reads, rec.Reads, r)
		return nil
	})
}

// wrote notes the attempt's new value of a state.
func (p *attemptTable) wrote(a commit.Attempt, at *activation, w commit.Write) error {
	return p.change(a, at, func(rec *commit.Record) error {
		if len(rec.Writes) == 0 && len(w.Value) <= maxSharedPart {
			rec.Writes = addPart(&p.parts.writes, nil, w)
			return nil
		}

		writes := append([]commit.Write(nil), rec.Writes...) // records that were passed on are not changed
		for i := range writes {
			if writes[i].Key == w.Key {
				writes[i] = w
				rec.Writes = writes
				return nil
			}
		}

		rec.Writes = append(writes, w)
		return nil
	})
}

// operated notes an operation of the attempt on a variable.
func (p *attemptTable) operated(a commit.Attempt, at *activation, o commit.Operation) error {
	return p.change(a, at, func(rec *commit.Record) error {
		if len(o.Op) <= maxSharedPart {
			rec.Ops = addPart(&p.parts.ops, rec.Ops, o)
		} else {
			rec.Ops = append(slices.Clip(rec.Ops), o)
		}

		return nil
	})
}

// record returns what the attempt did at the activation so far, for its block.
func (p *attemptTable) record(a commit.Attempt, at *activation) (commit.Record, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if t := p.attempts[a]; t != nil {
		for _, v := range t.visits {
			if v.at == at {
				v.reported = true
				return v.record, true
			}
		}
	}

	return commit.Record{}, false
}

// wound asks the coordinator of an attempt to stop it. The attemptMonitor repeats that while the attempt is here.
func (p *attemptTable) wound(a commit.Attempt) {
	p.mu.Lock()
	t := p.attempts[a]
	if t == nil {
		p.mu.Unlock()
		return
	}
	t.wounded = true
	coordinator := t.coordinator
	p.mu.Unlock()

	p.config.Blocks.Wound(coordinator, a)
}

// Coordinates says whether the coordinator of an attempt that is here is at addr.
func (h *Host) Coordinates(addr string, a commit.Attempt) bool {
	return h.attempts.coordinates(addr, a)
}

func (p *attemptTable) coordinates(addr string, a commit.Attempt) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.attempts[a]
	return t != nil && t.coordinator == addr
}

// Tell takes a coordinator's notice about an attempt. A notice may come more than once.
func (h *Host) Tell(n link.Notice) { h.attempts.tell(n) }

// tell applies a notice. It updates the attempt's entry under p.mu. Then, without that lock, it gives the notice to each
// activation that the attempt has visited, and takes a planned attempt out of the lines.
func (p *attemptTable) tell(n link.Notice) {
	defer p.settleObservers(n)

	p.mu.Lock()
	t := p.attempts[n.Attempt]
	if t == nil {
		p.mu.Unlock()
		return
	}

	// applies says that the visited activations must hear of the notice: it ends the attempt, or is the first to say that
	// the attempt is submitted. Any other notice is a sign of life.
	applies, over := true, false
	switch n.Kind {
	case link.NoticeCommitted, link.NoticeAborted, link.NoticeLost:
		delete(p.attempts, n.Attempt)
		p.evict(t, func(commit.Loaded) bool { return true })
		over = true
	default:
		t.heard = time.Now()
		t.missed = 0
		applies = n.Kind == link.NoticeSubmitted && !t.submitted
		t.submitted = t.submitted || applies
	}

	// A planned attempt leaves its lines when it is submitted or over, or goes on without its plan.
	leaves := t.planned && (applies || n.Kind == link.NoticeUnplanned)
	t.planned = t.planned && !leaves
	visited := make([]*activation, 0, 8)
	var ending []*activation
	var reads []commit.Read
	for _, v := range t.visits {
		visited = append(visited, v.at)
		if v.ends && applies {
			ending = append(ending, v.at)
		}

		// n.Stale has the reads that the ledger has found out of date. applyNotice compares them with those that were made
		// here.
		if len(n.Stale) > 0 {
			reads = append(reads, v.record.Reads...)
		}
	}

	if over && len(p.spare) < maxSpareAttempts { // nobody uses an attempt without p.mu
		*t = attempt{}
		p.spare = append(p.spare, t)
	}
	p.mu.Unlock()

	for _, a := range ending { // before the lock is released, so that the next call reaches the next activation
		a.host.deactivateOnRequest(a, wire.DeactivatedOnRequest)
	}

	forgo := false
	for i := 0; i < len(visited) && applies; i++ {
		forgo = visited[i].states.applyNotice(&visited[i].gate, n, reads) || forgo
	}

	if leaves {
		p.lines.leave(n.Attempt)
	}

	// The attempt has failed after an early lock release. The leader may be holding back its successors, which it can refuse
	// now.
	if forgo {
		p.config.Blocks.Forgo(n.Attempt)
	}
}

// close ends all attempts when the host has ended. No notice of them will come any more, and turns wait for what they hold.
func (p *attemptTable) close() {
	p.mu.Lock()
	p.closed = true
	all := slices.Collect(maps.Keys(p.attempts))
	p.mu.Unlock()

	for _, a := range all {
		p.tell(link.Notice{Kind: link.NoticeLost, Attempt: a})
	}
}

// overdue returns three sets of attempts, each with the address of its coordinator. Nothing was heard of the silent ones
// since that time, and the caller must ask about them. The coordinators of the missed ones have left a question unanswered.
// The wounded ones are still here, so the wound or the notice may have been lost.
func (p *attemptTable) overdue(since time.Time) (silent, missed, wounded map[commit.Attempt]string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	silent = map[commit.Attempt]string{}
	missed = map[commit.Attempt]string{}
	wounded = map[commit.Attempt]string{}
	for a, t := range p.attempts {
		if t.wounded {
			wounded[a] = t.coordinator
		}
		if t.missed > 0 {
			missed[a] = t.coordinator
		}

		if t.heard.Before(since) && !t.asked {
			t.asked = true
			silent[a] = t.coordinator
		}
	}

	return silent, missed, wounded
}

// answered notes whether the coordinator has answered a question about an attempt.
func (p *attemptTable) answered(a commit.Attempt, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if t := p.attempts[a]; t != nil {
		t.asked = false
		if !ok {
			t.missed++
		}
	}
}

// silence returns for how long nothing was heard of an attempt or its coordinator, and how many questions were not
// answered meanwhile.
func (p *attemptTable) silence(a commit.Attempt) (silent time.Duration, missed int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if t := p.attempts[a]; t != nil {
		return time.Since(t.heard), t.missed
	}

	return 0, 0
}
