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

// This file is the participant's side of transactions. A call in a transaction adds its attempt to the attemptTable (enter.go),
// and each read and write is added to the attempt's record for that activation (state.go). The records go back to the coordinator
// with the replies. The coordinator's notices, which report that an attempt is submitted, committed or aborted, arrive at
// handleNotice, which applies them to each participating activation, and so frees its lock. attempts_monitor.go queries
// coordinators about attempts whose notices do not arrive.

// attemptTable tracks the transaction attempts that have reached this silo, until their outcome is known. It records what each
// attempt has read and written at each activation, and delivers the coordinator's notices to those activations. Its lock is never
// held while another lock is taken.
type attemptTable struct {
	config     *Config
	faults     *faults
	table      *table // numbers the participant states
	planQueues *planQueues
	numberBase uint64 // random; added to the numbers of participant states, so that they differ from those of other hosts

	mu       sync.Mutex
	attempts map[commit.Attempt]*attempt
	// aborted maps recently aborted attempts to the addresses of their coordinators. A call may arrive after the notice of its
	// attempt's end, and must not acquire locks that would never be released.
	aborted     link.Ended[string]
	closed      bool // the host has stopped, so no attempt is admitted
	cachedBytes int  // the size of the values that snapshot reads have cached; at most cacheBytes

	freeList []*attempt // cleared entries, which are reused while they are in the CPU's caches
	slabs    recordSlabs
}

// maxFreeAttempts bounds attemptTable.freeList.
const maxFreeAttempts = 256

// attempt is what this silo knows of one attempt.
type attempt struct {
	coordinator             string
	participantStates       []*participantState
	first                   participantState     // storage for the first participant state, which saves an allocation
	participantStatesBuffer [2]*participantState // likewise, the first backing array of participantStates
	planned                 bool                 // it has a plan, and may be in the plan queues of grains
	submitted               bool
	wounded                 bool      // an older transaction needs something that it holds here
	queryPending            bool      // a query about it has been sent to its coordinator
	lastContact             time.Time // when this silo last heard from the attempt or its coordinator
	missedQueries           int       // the number of unanswered queries since lastContact

	snapshot *snapshotReads // nil unless it has read without a lock
}

// participantState is what one attempt has read and written at one activation.
type participantState struct {
	activation      *activation
	record          commit.Record
	reported        bool         // the record has been given to the attempt's branch
	branch          *link.Branch // the attempt's handle in its call whose turn began or ended last
	deactivateAfter bool         // the activation is deactivated when the attempt is submitted or finished
}

// register adds an attempt that may be wounded here (aborted for an older transaction) although it has called no grain.
func (p *attemptTable) register(id commit.Attempt, coordinator string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.get(id, coordinator)
}

// addPlanned records an attempt that has entered the plan queues of grains. It returns false if the attempt is over.
func (p *attemptTable) addPlanned(id commit.Attempt, coordinator string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.isAborted(id, coordinator) || p.closed {
		return false
	}

	p.get(id, coordinator).planned = true
	return true
}

// isAborted reports whether the given coordinator is known to have aborted the attempt. p.mu is held.
func (p *attemptTable) isAborted(id commit.Attempt, coordinator string) bool {
	abortedBy, ok := p.aborted.Get(id)
	return ok && abortedBy == coordinator
}

// get returns the entry of an attempt, and adds one if there is none. p.mu is held.
func (p *attemptTable) get(id commit.Attempt, coordinator string) *attempt {
	entry := p.attempts[id]
	if entry == nil {
		if last := len(p.freeList) - 1; last >= 0 {
			entry = p.freeList[last]
			p.freeList = p.freeList[:last]
		} else {
			entry = new(attempt)
		}

		entry.coordinator, entry.lastContact, entry.participantStates = coordinator, time.Now(), entry.participantStatesBuffer[:0]
		p.attempts[id] = entry
	}

	return entry
}

// join records that an attempt is about to run at an activation, or to wait for it. It returns errAttemptOver if the attempt must
// not run.
func (p *attemptTable) join(id commit.Attempt, coordinator string, act *activation) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.isAborted(id, coordinator) && !p.faults.admitLate.On() || p.closed {
		return errAttemptOver
	}

	entry := p.attempts[id]
	if entry == nil {
		entry = p.get(id, coordinator)
	} else if coordinator != p.config.Addr {
		entry.lastContact = time.Now()
		entry.missedQueries = 0
	}

	p.participantState(entry, act)
	return nil
}

// shareChanges gives a branch the operations on variables that the attempt's other calls to this activation knew about. The
// caller may not have received those operations yet, if it made the calls concurrently. shareChanges is called when a turn
// begins, and again when it ends, because nested or interleaved turns may have begun in between.
func (p *attemptTable) shareChanges(branch *link.Branch, act *activation) {
	var previous *link.Branch
	p.mu.Lock()
	if entry := p.attempts[branch.Holder.Attempt]; entry != nil {
		if v := entry.participantStateAt(act); v != nil {
			previous = v.branch
			v.branch = branch
		}
	}
	p.mu.Unlock()

	if previous != nil && previous != branch {
		branch.Inherit(previous)
	}
}

// deactivateAfter schedules the deactivation of an activation for when an attempt is submitted or finished. It returns false if
// the attempt has already reached that point.
func (p *attemptTable) deactivateAfter(id commit.Attempt, act *activation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	entry := p.attempts[id]
	if entry == nil || entry.submitted {
		return false
	}

	v := entry.participantStateAt(act)
	if v != nil {
		v.deactivateAfter = true
	}
	return v != nil
}

// participantStateAt returns the attempt's participant state at an activation, or nil.
func (t *attempt) participantStateAt(act *activation) *participantState {
	for _, v := range t.participantStates {
		if v.activation == act {
			return v
		}
	}

	return nil
}

// Over records that the coordinator at the given address has aborted an attempt.
func (h *Host) Over(coordinator string, id commit.Attempt) { h.attempts.noteAborted(coordinator, id) }

func (p *attemptTable) noteAborted(coordinator string, id commit.Attempt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.aborted.Get(id); !known {
		p.aborted.Put(id, coordinator)
	}
}

// expire forgets old aborts, and the cached values of snapshot reads that have expired.
func (p *attemptTable) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.aborted.Age()
	now := time.Now()
	for _, entry := range p.attempts {
		p.evict(entry, func(v commit.Loaded) bool { return !now.Before(v.Until) })
	}
}

// participantState returns the attempt's participant state at an activation, and adds one if there is none. p.mu is held.
func (p *attemptTable) participantState(entry *attempt, act *activation) *participantState {
	if v := entry.participantStateAt(act); v != nil {
		return v
	}

	// If an attempt was presumed lost and then calls again, its earlier reads and writes here are gone. Its coordinator detects
	// that, because the new participant state has a different number.
	number := p.numberBase
	if !p.faults.reuseParticipantID.On() {
		number += uint64(p.table.number(act.shard))
		p.table.shards[act.shard].nonCalls.Add(1)
	}

	v := &entry.first
	if len(entry.participantStates) > 0 {
		v = new(participantState)
	}

	*v = participantState{
		activation: act,
		record:     commit.Record{Participant: commit.Participant{Node: p.config.Addr, Grain: act.participant(number), Activation: number}},
	}
	entry.participantStates = append(entry.participantStates, v)
	return v
}

var (
	// errAttemptOver means that the attempt has ended on this silo. Its earlier reads and writes here may be gone, so it must not
	// commit.
	errAttemptOver = fmt.Errorf("the transaction's attempt has ended on this silo: %w", wire.ErrAborted)
	// errTwoVersions means that the attempt has seen another version of the state, and may have computed something from it.
	errTwoVersions = fmt.Errorf("the state has changed during the transaction: %w", wire.ErrAborted)
)

// changeRecord applies a function to the record of an attempt. It returns errAttemptOver if the attempt has ended meanwhile.
func (p *attemptTable) changeRecord(id commit.Attempt, act *activation, apply func(*commit.Record) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	entry := p.attempts[id]
	if entry == nil {
		return errAttemptOver
	}

	v := p.participantState(entry, act)

	// Records may reach the coordinator twice, or out of order. The coordinator keeps the highest revision.
	v.record.Revision++
	return apply(&v.record)
}

// recordRead records which version of a state the attempt sees. It may see only one version, because the ledger validates only
// one.
func (p *attemptTable) recordRead(id commit.Attempt, act *activation, r commit.Read) error {
	return p.changeRecord(id, act, func(rec *commit.Record) error {
		for _, earlier := range rec.Reads {
			switch {
			case earlier.Key != r.Key:
			case earlier.Version == r.Version || p.faults.readTwice.On():
				return nil
			default:
				return errTwoVersions
			}
		}

		rec.Reads = appendFromSlab(&p.slabs.reads, rec.Reads, r)
		return nil
	})
}

// recordWrite records the attempt's new value of a state.
func (p *attemptTable) recordWrite(id commit.Attempt, act *activation, w commit.Write) error {
	return p.changeRecord(id, act, func(rec *commit.Record) error {
		if len(rec.Writes) == 0 && len(w.Value) <= maxSlabEntryBytes {
			rec.Writes = appendFromSlab(&p.slabs.writes, nil, w)
			return nil
		}

		writes := append([]commit.Write(nil), rec.Writes...) // records that were already handed out must not change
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

// recordOperation records an operation of the attempt on a variable.
func (p *attemptTable) recordOperation(id commit.Attempt, act *activation, o commit.Operation) error {
	return p.changeRecord(id, act, func(rec *commit.Record) error {
		if len(o.Op) <= maxSlabEntryBytes {
			rec.Ops = appendFromSlab(&p.slabs.ops, rec.Ops, o)
		} else {
			rec.Ops = append(slices.Clip(rec.Ops), o)
		}

		return nil
	})
}

// record returns what the attempt has done at the activation so far, and marks that as reported to its transaction.
func (p *attemptTable) record(id commit.Attempt, act *activation) (commit.Record, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if entry := p.attempts[id]; entry != nil {
		for _, v := range entry.participantStates {
			if v.activation == act {
				v.reported = true
				return v.record, true
			}
		}
	}

	return commit.Record{}, false
}

// wound asks the coordinator of an attempt to abort it. The attemptMonitor repeats the request while the attempt is still here.
func (p *attemptTable) wound(id commit.Attempt) {
	p.mu.Lock()
	entry := p.attempts[id]
	if entry == nil {
		p.mu.Unlock()
		return
	}
	entry.wounded = true
	coordinator := entry.coordinator
	p.mu.Unlock()

	p.config.Blocks.Wound(coordinator, id)
}

// Coordinates reports whether this silo knows the attempt, and its coordinator is at addr.
func (h *Host) Coordinates(addr string, id commit.Attempt) bool {
	return h.attempts.coordinates(addr, id)
}

func (p *attemptTable) coordinates(addr string, id commit.Attempt) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.attempts[id]
	return entry != nil && entry.coordinator == addr
}

// Tell handles a coordinator's notice about an attempt. A notice may arrive more than once.
func (h *Host) Tell(n link.Notice) { h.attempts.handleNotice(n) }

// handleNotice applies a notice. It updates the attempt's entry under p.mu. Then, without that lock, it passes the notice to each
// activation that participates in the attempt, and removes a planned attempt from the plan queues.
func (p *attemptTable) handleNotice(n link.Notice) {
	defer p.notifyObservers(n)

	p.mu.Lock()
	entry := p.attempts[n.Attempt]
	if entry == nil {
		p.mu.Unlock()
		return
	}

	// applies is true if the participating activations must receive the notice, because it ends the attempt, or is the first to
	// report that the attempt is submitted. Any other notice only shows that the attempt is alive.
	applies, isFinished := true, false
	switch n.Kind {
	case link.NoticeCommitted, link.NoticeAborted, link.NoticeLost:
		delete(p.attempts, n.Attempt)
		p.evict(entry, func(commit.Loaded) bool { return true })
		isFinished = true
	default:
		entry.lastContact = time.Now()
		entry.missedQueries = 0
		applies = n.Kind == link.NoticeSubmitted && !entry.submitted
		entry.submitted = entry.submitted || applies
	}

	// A planned attempt leaves its plan queues when it is submitted or finished, or continues without its plan.
	leavesQueues := entry.planned && (applies || n.Kind == link.NoticeUnplanned)
	entry.planned = entry.planned && !leavesQueues
	activations := make([]*activation, 0, 8)
	var toDeactivate []*activation
	var reads []commit.Read
	for _, v := range entry.participantStates {
		activations = append(activations, v.activation)
		if v.deactivateAfter && applies {
			toDeactivate = append(toDeactivate, v.activation)
		}

		// n.Stale has the reads that the ledger found to be out of date. applyNotice compares them with the reads that were made
		// here.
		if len(n.Stale) > 0 {
			reads = append(reads, v.record.Reads...)
		}
	}

	if isFinished && len(p.freeList) < maxFreeAttempts { // safe to reuse, because no entry is used without p.mu
		*entry = attempt{}
		p.freeList = append(p.freeList, entry)
	}
	p.mu.Unlock()

	for _, a := range toDeactivate { // before the lock is released, so that the next call reaches the next activation
		a.host.deactivateOnRequest(a, wire.DeactivatedOnRequest)
	}

	failedAfterRelease := false
	for i := 0; i < len(activations) && applies; i++ {
		failedAfterRelease = activations[i].states.applyNotice(&activations[i].scheduler, n, reads) || failedAfterRelease
	}

	if leavesQueues {
		p.planQueues.leave(n.Attempt)
	}

	// The attempt has failed after an early lock release. The ledger's leader may be delaying the attempts that have read its
	// writes, and can now refuse them.
	if failedAfterRelease {
		p.config.Blocks.Forgo(n.Attempt)
	}
}

// close ends all attempts when the host has stopped. No more notices will arrive, and turns may be waiting for the locks that the
// attempts hold.
func (p *attemptTable) close() {
	p.mu.Lock()
	p.closed = true
	all := slices.Collect(maps.Keys(p.attempts))
	p.mu.Unlock()

	for _, a := range all {
		p.handleNotice(link.Notice{Kind: link.NoticeLost, Attempt: a})
	}
}

// overdue returns three sets of attempts, each with the address of its coordinator. The silent attempts have not been heard from
// since the given time, and the caller must query their coordinators. The coordinators of the missed attempts have left a query
// unanswered. The wounded attempts are still here, so the wound or the notice may have been lost.
func (p *attemptTable) overdue(since time.Time) (silent, missed, wounded map[commit.Attempt]string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	silent = map[commit.Attempt]string{}
	missed = map[commit.Attempt]string{}
	wounded = map[commit.Attempt]string{}
	for a, entry := range p.attempts {
		if entry.wounded {
			wounded[a] = entry.coordinator
		}
		if entry.missedQueries > 0 {
			missed[a] = entry.coordinator
		}

		if entry.lastContact.Before(since) && !entry.queryPending {
			entry.queryPending = true
			silent[a] = entry.coordinator
		}
	}

	return silent, missed, wounded
}

// noteQueryResult records whether the coordinator has answered a query about an attempt.
func (p *attemptTable) noteQueryResult(id commit.Attempt, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if entry := p.attempts[id]; entry != nil {
		entry.queryPending = false
		if !ok {
			entry.missedQueries++
		}
	}
}

// silence returns how long ago this silo last heard from an attempt or its coordinator, and how many queries have gone unanswered
// since.
func (p *attemptTable) silence(id commit.Attempt) (silent time.Duration, missed int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if entry := p.attempts[id]; entry != nil {
		return time.Since(entry.lastContact), entry.missedQueries
	}

	return 0, 0
}
