package host

import (
	"strings"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Fault switches one safety check of a host off, before its first call.
type Fault func(*faults)

// The faults.
var (
	ServeAnything    Fault = func(f *faults) { f.serveAnything = true }
	ActivateAnything Fault = func(f *faults) { f.activateAnything = true }
	OutliveLeases    Fault = func(f *faults) { f.outliveLeases = true }
	AdmitStale       Fault = func(f *faults) { f.admitStale = true }
	CompareHolders   Fault = func(f *faults) { f.compareHolders = true }
	ForwardAgain     Fault = func(f *faults) { f.forwardAgain = true }
	TrustForwarded   Fault = func(f *faults) { f.trustForwarded = true }
	ApplyOldMemory   Fault = func(f *faults) { f.useStaleHandover = true }
	MixLineages      Fault = func(f *faults) { f.skipCompatCheck = true }
	DrainAtOnce      Fault = func(f *faults) { f.drainAtOnce = true }
	ReadBeside       Fault = func(f *faults) { f.overlapReads = true }
	ComeBackBeside   Fault = func(f *faults) { f.skipReacquire = true }
	Unbounded        Fault = func(f *faults) { f.unbounded = true }
	KeepWaiters      Fault = func(f *faults) { f.keepWaiters = true }
	WaitInCycles     Fault = func(f *faults) { f.waitInCycles = true }
	ForgetWounds     Fault = func(f *faults) { f.forgetWounds = true }
	ForgetReads      Fault = func(f *faults) { f.forgetReads = true }
	BreakSilent      Fault = func(f *faults) { f.lostIfSilent = true }
	BreakUnheard     Fault = func(f *faults) { f.lostIfNoAnswer = true }
	ReadTwice        Fault = func(f *faults) { f.readTwice = true }
	OneStay          Fault = func(f *faults) { f.reuseParticipantID = true }
	AdmitLate        Fault = func(f *faults) { f.admitLate = true }
	ReadersWrite     Fault = func(f *faults) { f.readersWrite = true }
	PassFields       Fault = func(f *faults) { f.releaseWithFields = true }
	EndInPeace       Fault = func(f *faults) { f.noWoundAtEnd = true }
)

// ExpectLate lets transactions hold their initiators' turns before they can be wounded, and calls f in between.
func ExpectLate(f func()) Fault { return func(to *faults) { to.beforeWoundable = f } }

// SkipIfUnsupported skips a test with faults in a build that has none. Call it before the first host starts, because nothing would
// stop that host's goroutines.
func SkipIfUnsupported(t testing.TB, with []Fault) {
	if len(with) > 0 {
		mutations.Need(t)
	}
}

// Break switches a check off.
func (h *Host) Break(t testing.TB, with Fault) {
	mutations.Need(t)
	with(&h.faults)
}

// Present is how many transaction attempts are known here.
func (h *Host) Present() int {
	h.attempts.mu.Lock()
	defer h.attempts.mu.Unlock()
	return len(h.attempts.attempts)
}

// Waiting is how many calls wait at grains here.
func (h *Host) Waiting() (n int) {
	for _, a := range h.table.all() {
		a.scheduler.lock()
		n += len(a.scheduler.waiting)
		a.scheduler.unlock()
	}

	return n
}

// Locked reports whether the attempt of b has the lock of a grain here.
func (h *Host) Locked(b wire.Block) (locked bool) {
	for _, a := range h.table.all() {
		a.scheduler.lock()
		by, _ := a.scheduler.turnstile.Held()
		a.scheduler.unlock()
		locked = locked || by.Attempt == link.BranchOf(b).Holder.Attempt
	}

	return locked
}

// Yielded is how many turns here were given up and wait to come back.
func (h *Host) Yielded() (n int) {
	for _, a := range h.table.all() {
		a.scheduler.lock()
		n += a.scheduler.yielded
		a.scheduler.unlock()
	}

	return n
}

// Lose makes the host believe that the attempt of b is over.
func (h *Host) Lose(b wire.Block) {
	h.Tell(link.Notice{Kind: link.NoticeLost, Attempt: link.BranchOf(b).Holder.Attempt})
}

// StreamBytes is how much of their capacity open streams use.
func (h *Host) StreamBytes() int64 { return h.streams.Taken() }

// Ending is how many activations here end, and still run a turn.
func (h *Host) Ending() (n int) {
	for _, a := range h.table.all() {
		if a.scheduler.isStopping() {
			n++
		}
	}

	return n
}

// Kept is how many grains' memory is kept here, and how many bytes.
func (h *Host) Kept() (grains, bytes int) {
	h.handovers.mu.Lock()
	defer h.handovers.mu.Unlock()
	return len(h.handovers.byGrain), h.handovers.bytes
}

// Handover is the memory of a grain on its way.
func Handover(id wire.ID, token uint64, inMemoryState []byte) []byte {
	return appendHandover(nil, handover{id, view.Grant{Kind: id.Kind(), Slot: view.Slot(id), Token: token}, inMemoryState, sealID{}})
}

// SealedHandover is the message with a grain's memory, from a silo that has sealed its slot in that membership.
func SealedHandover(id wire.ID, membership *view.Table, inMemoryState []byte) []byte {
	row, _ := membership.Of(id)
	grant := view.Grant{Kind: id.Kind(), Slot: row.Slot, Token: row.Token}

	return appendHandover(nil, handover{id, grant, inMemoryState, sealID{pool: row.Pool, membership: membership.Number}})
}

// Forged is a call in which every turn here of the grain is said to wait for it, in one transaction.
func (h *Host) Forged(to wire.ID, method uint32, args []byte) []byte {
	req := link.CallRequest{To: to, Method: method, Args: args}
	for _, a := range h.table.all() {
		a.scheduler.lock()
		for _, t := range a.scheduler.turns {
			req.Chain = append(req.Chain, link.Link{Grain: a.id(), Call: t.call, InBlock: true})
		}
		a.scheduler.unlock()
	}

	return req.Append(nil)
}

// Relieve lets the host know that so many bytes were alive after a collection of garbage.
func (h *Host) Relieve(live, cycle uint64) { h.freeMemory(live, cycle) }

// Seen is how many different activations, whose keys begin so, are met on a walk through the table.
func (h *Host) Seen(prefix string) int {
	met := map[*activation]bool{}
	h.table.each(func(a *activation) bool {
		if strings.HasPrefix(a.id().Key(), prefix) {
			met[a] = true
		}
		return true
	})

	return len(met)
}

// CollectIdle deactivates all grains of kinds without an idle time of their own that nobody calls now.
func (h *Host) CollectIdle() {
	h.IdleAfter = 1
	h.collectIdle()
}

// Unsettle makes the host forget which version of its grains' states is current, as it does when a transaction that has read them
// fails.
func (h *Host) Unsettle() {
	for _, a := range h.table.all() {
		a.scheduler.lock()
		for c := a.states.first; c != nil; c = c.next {
			c.versions.Unknown()
		}
		a.scheduler.unlock()
	}
}

// End lets the host know that the coordinator at that address has aborted the attempt of b.
func (h *Host) End(coordinator string, b wire.Block) {
	h.Over(coordinator, link.BranchOf(b).Holder.Attempt)
}

// Planned is how many attempts have places in lines here.
func (h *Host) Planned() int {
	h.planQueues.mu.Lock()
	defer h.planQueues.mu.Unlock()
	return h.planQueues.state.Len()
}

// OnlyStates is hasOnlyTxnState.
var OnlyStates = hasOnlyTxnState

// Given is how many bytes are kept here for attempts that read without locks.
func (h *Host) Given() int {
	h.attempts.mu.Lock()
	defer h.attempts.mu.Unlock()
	return h.attempts.cachedBytes
}

// LeaveRoom lets all but room of those bytes be taken.
func (h *Host) LeaveRoom(room int) {
	h.attempts.mu.Lock()
	defer h.attempts.mu.Unlock()
	h.attempts.cachedBytes = cacheBytes - room
}

// LoseAll ends all activations as if their slots had gone to another silo.
func (h *Host) LoseAll() {
	for _, a := range h.table.all() {
		a.endLost(&view.Table{})
	}
}

// Retiring is how many activations the timers still remember as about to leave.
func (h *Host) Retiring() (n int) {
	for range h.timers.pendingDeactivations.Range {
		n++
	}
	return n
}

// LeavesLate lets an activation begin to leave, for a minute, and returns how long the host then waits for those that leave.
func (h *Host) LeavesLate() time.Duration {
	began := time.Now()
	h.stopTasks.Go(func() { time.Sleep(time.Minute) })
	h.stopTasks.Wait()
	return time.Since(began)
}
