package commit

import (
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// A Turnstile is the admission queue and the lock of one activation. grains/host calls Arrive or Share for each call, Lock before
// a transaction's call uses transactional state, Leave when a turn ends, and Release when an attempt is submitted or aborted. No
// method blocks. Instead, each returns signals, which tell the host which calls to wake or refuse and which attempts to wound
// (abort, as in wound-wait). Early lock release is in lock_turnstile_early_release.go.
//
// The helpers in lock_turnstile_queue.go append their signals to t.signals. admit gives a free turn to the next waiter.
// woundForWaiters wounds, once, each holder that an older transaction waits for. grantOrWound grants a free lock, and then calls
// both of these. supersede ends the earlier attempts of a transaction, and refuses their waiting calls.

// CallID identifies one call at one activation. The host assigns the ids, starting at 1.
type CallID uint64

// Holder identifies the transaction and the attempt that a call runs for. The zero Holder stands for a non-transactional call.
type Holder struct {
	Attempt   Attempt
	Timestamp Timestamp
	Need      Need // set by the host for each call, and never sent over the network
}

// Need describes what a transaction's call waits for at a [Turnstile].
type Need uint8

const (
	// NeedsLock waits until the turn is free and no other attempt holds the lock.
	NeedsLock Need = iota
	// NeedsTurn waits only for the turn, because the attempt reads a snapshot ([Cut]). It wounds a younger transaction that has the
	// turn.
	NeedsTurn
	// AwaitsTurn is like NeedsTurn, for a call whose reply no grain's turn is waiting for. It cannot be part of a deadlock, so it
	// wounds nobody.
	AwaitsTurn
)

// IsPlain reports whether h belongs to no transaction.
func (h Holder) IsPlain() bool { return h.Attempt.IsZero() }

// mayWound reports whether h may wound o. That is the case if h is the older transaction, or a later attempt of the same
// transaction. In the latter case the earlier attempt is over, although this turnstile has not been told yet.
func (h Holder) mayWound(o Holder) bool {
	if h.Attempt.ID == o.Attempt.ID {
		return h.Attempt.N > o.Attempt.N
	}
	return h.Timestamp.Older(o.Timestamp)
}

// SignalKind is the action that the host must take.
type SignalKind uint8

const (
	// Grant means that Call now has the turn or lock that it waited for.
	Grant SignalKind = iota + 1
	// Wound asks the host to tell the coordinator of Attempt that an older transaction needs the lock or turn that the attempt
	// holds here. It is signaled once for each attempt; use [Turnstile.Wounded] to resend it. A coordinator whose attempt is
	// already over answers with the outcome, and the host then calls Release.
	Wound
	// Refuse means that Call has stopped waiting without getting what it waited for.
	Refuse
)

// Signal is what a [Turnstile] asks of its host.
type Signal struct {
	Kind    SignalKind
	Call    CallID  // for Grant and Refuse
	Attempt Attempt // for Wound
}

// Turnstile admits calls to one activation of a grain: it decides which call runs a turn, and which attempt holds the lock on the
// transactional state. The zero Turnstile is open and idle. It is not safe for concurrent use: the host guards it, and acts on
// the signals afterwards. The signals that a method returns are valid until the next call of any method.
//
// # What calls wait for
//
// A non-transactional call waits for the turn. A transaction's call is admitted only when the turn is free, and the lock is free
// or held by its own attempt. So a call that needs the lock never keeps the turn from the lock's holder. Only an initiator, a
// call that has begun a transaction in its own turn, waits for the lock while it has the turn. No other waiting call holds
// anything here. A transaction that takes no lock waits only for the turn: see [Need].
//
// # Sharing the turn
//
// Read-only calls may share the turn ([Turnstile.Share]), and no other call runs in the meantime. Only calls outside of
// transactions share, because for a transaction the turn acts as a lock. A reader that is about to open a transaction first
// acquires the turn exclusively ([Turnstile.Alone]). It gives up its share while it waits, because two readers that kept their
// shares would wait for each other forever.
//
// # Why there is no deadlock
//
// A transaction that waits for the lock or the turn of a younger transaction wounds that transaction. The coordinator aborts the
// wounded attempt, which gives up both, and also its initiator's turn ([Turnstile.Yield]). So only younger transactions keep
// waiting for older ones, and that order has no cycle. A submitted attempt waits only for the log. Non-transactional calls are
// never wounded: if they wait for each other in a cycle, their deadlines end them. The same applies to a transaction that was
// opened in a call from another grain's non-transactional turn, and needs that grain again.
//
// # Why there is no starvation
//
// The queue is a list of positions in order of arrival. A non-transactional call keeps its position. A position that a
// transaction's call has taken goes to the oldest transaction that can run. So each grant brings a non-transactional call nearer
// to the front. The oldest transaction keeps its timestamp across its retries, and never waits long for another transaction,
// because the others are wounded, submitted or done. A new reader does not join the readers that share the turn while another
// call is waiting that could run once they have left.
type Turnstile struct {
	turn         turn
	readers      []CallID // the calls that share the turn; no other kind of call gets it in the meantime
	lock         Holder   // zero if the lock is free
	lockQueue    []lockWaiter
	queue        []waiter
	buffer       []waiter      // the backing array of queue, from its beginning
	ended        endedAttempts // attempts that were released; their late calls are refused
	earlyRelease *earlyRelease // nil until transactions have waited here
	signals      []Signal
	closed       bool
	cold         bool // the grain is not activated yet, so calls of Share get the turn exclusively
	lockWounded  bool // the attempt that holds the lock was wounded

	ignoreTurns   mutations.Switch // a fault for tests: turns do not count as held
	ignoreReaders bool             // a fault for tests: readers do not keep other calls from the turn
}

// turn describes the running call, and the reentrant calls of its own call chain.
type turn struct {
	call      CallID   // the first call; 0 once it has left
	nested    []CallID // the reentrant calls inside the first call
	initiator CallID   // the call that opened holder's transaction here; 0 if the transaction came with the call
	holder    Holder   // the transaction that the turn belongs to; zero if the turn is non-transactional, or once it is submitted
	wounded   bool     // holder was wounded
	shared    bool     // call is a reader, and has the turn exclusively only because the turnstile is cold
}

func (t *turn) free() bool { return t.call == 0 && len(t.nested) == 0 }

func (t *turn) has(c CallID) bool {
	if t.call == c {
		return true
	}

	for _, n := range t.nested {
		if n == c {
			return true
		}
	}

	return false
}

func (t *turn) remove(c CallID) {
	if t.call == c {
		t.call = 0
		t.shared = false
	}

	for i, n := range t.nested {
		if n == c {
			t.nested = append(t.nested[:i], t.nested[i+1:]...)
			break
		}
	}

	if t.initiator == c || t.free() {
		t.initiator = 0
		t.holder = Holder{}
		t.wounded = false
	}
}

// waiter waits for the turn. It is a new call, a reader that gave up its share, or a whole turn that was yielded.
type waiter struct {
	call    CallID
	shared  bool // the call wants to share the turn
	holder  Holder
	yielded *turn // the turn that it gets back, if it has yielded one
}

// lockWaiter has the turn, and waits for the lock.
type lockWaiter struct {
	call   CallID
	holder Holder
}

// Arrive requests a turn for call. within is the call of the same call chain that already has this turn, or 0. If there is such a
// call, call runs inside its turn. Arrive returns true if call may run now. Otherwise a Grant or a Refuse is among the returned
// signals, or follows later.
func (t *Turnstile) Arrive(call CallID, holder Holder, within CallID) (granted bool, signals []Signal) {
	t.signals = t.signals[:0]
	if t.closed || !holder.IsPlain() && t.isEnded(holder.Attempt) {
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	}

	if holder.Attempt.N > 1 {
		t.supersede(holder)
	}

	if within != 0 && t.turn.has(within) {
		t.turn.nested = append(t.turn.nested, call)
		return true, nil
	}

	if t.isTurnFree() && t.lockAllows(holder) {
		t.enter(call, holder)
		if len(t.queue) == 0 && len(t.lockQueue) == 0 {
			return true, t.signals
		}
		return true, t.woundForWaiters()
	}

	t.push(waiter{call: call, holder: holder})
	return false, t.woundForWaiters()
}

// Share is like Arrive, for a read-only non-transactional call, which may share the turn with other readers. If within is one of
// those readers, call joins them even if other calls are waiting, because those calls wait for within, which waits for call.
func (t *Turnstile) Share(call, within CallID) (granted bool, signals []Signal) {
	t.signals = t.signals[:0]
	switch {
	case t.closed:
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	case within != 0 && t.turn.has(within):
		t.turn.nested = append(t.turn.nested, call)
	case within != 0 && t.shares(within):
		t.readers = append(t.readers, call)
	case !t.turn.free() || t.contended():
		t.push(waiter{call: call, shared: true})
		return false, nil
	case t.cold: // nobody shares the turn then
		t.enter(call, Holder{})
		t.turn.shared = true
	default:
		t.readers = append(t.readers, call)
	}

	return true, nil
}

// Alone makes a reader give up its share, and queue for the exclusive turn behind all waiting calls. If it returns false, call
// has no turn until a Grant follows.
func (t *Turnstile) Alone(call CallID) (granted bool, signals []Signal) {
	t.signals = t.signals[:0]
	if t.turn.has(call) {
		return true, nil
	}
	if !t.unshare(call) {
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	}

	return t.requeue(waiter{call: call})
}

// Cold records that the grain is not activated yet. Until Warm, calls of Share get the turn exclusively, so that the first of
// them can activate the grain.
func (t *Turnstile) Cold() { t.cold = true }

// Warm records that the grain is activated. A reader that had the turn exclusively because of Cold now shares it.
func (t *Turnstile) Warm() []Signal {
	t.signals = t.signals[:0]
	t.cold = false
	if t.turn.shared && t.turn.holder.IsPlain() && len(t.turn.nested) == 0 {
		t.readers = append(t.readers, t.turn.call)
		t.turn = turn{nested: t.turn.nested}
		t.admit()
	}

	return t.signals
}

// Passes reports whether Arrive, or Share if share is set, would grant the turn immediately. It has nothing to do with
// [Turnstile.Pass].
func (t *Turnstile) Passes(holder Holder, within CallID, share bool) bool {
	switch {
	case within != 0 && t.Has(within):
		return true
	case share:
		return t.turn.free() && !t.contended()
	}

	return t.isTurnFree() && t.lockAllows(holder)
}

// Has reports whether call has the turn, exclusively or shared.
func (t *Turnstile) Has(call CallID) bool { return t.turn.has(call) || t.shares(call) }

func (t *Turnstile) shares(call CallID) bool { return slices.Contains(t.readers, call) }

// unshare removes call from the readers, and reports whether it was one of them.
func (t *Turnstile) unshare(call CallID) bool {
	i := slices.Index(t.readers, call)
	if i < 0 {
		return false
	}

	last := len(t.readers) - 1
	t.readers[i] = t.readers[last]
	t.readers = t.readers[:last]

	return true
}

// isTurnFree reports whether a call could take the turn exclusively.
func (t *Turnstile) isTurnFree() bool {
	return t.turn.free() && (len(t.readers) == 0 || t.ignoreReaders)
}

// contended reports whether any waiting call could take the turn if it were free.
func (t *Turnstile) contended() bool {
	for i := range t.queue {
		if t.lockAllows(t.queue[i].holder) {
			return true
		}
	}

	return false
}

func (t *Turnstile) enter(call CallID, holder Holder) {
	t.turn.call, t.turn.holder = call, holder // all other fields of a free turn are already empty
}

// lockAllows reports whether the lock would let a call of holder run if the turn were free.
func (t *Turnstile) lockAllows(holder Holder) bool {
	return holder.IsPlain() || t.lock.IsPlain() || t.lock.Attempt == holder.Attempt || holder.Need != NeedsLock
}

// OpenBlock records that call, which has the turn, has opened a transaction. From now on its turn counts as held by that
// transaction, which may be wounded immediately by an older transaction that waits here.
func (t *Turnstile) OpenBlock(call CallID, holder Holder) []Signal {
	t.signals = t.signals[:0]
	if t.turn.has(call) && t.turn.holder.IsPlain() {
		t.turn.initiator, t.turn.holder, t.turn.wounded = call, holder, false
	}
	return t.woundForWaiters()
}

// CloseBlock records that the transaction which call had opened is submitted or over. The turn is non-transactional again.
func (t *Turnstile) CloseBlock(call CallID) {
	if t.turn.initiator == call {
		t.turn.initiator, t.turn.holder, t.turn.wounded = 0, Holder{}, false
	}
}

// Yield gives up the turn in which call had opened a transaction, after the attempt was aborted and released. The call queues for
// the turn again, behind all waiting calls that are non-transactional or belong to older transactions. If Yield returns false, a
// Grant follows. The turn comes back with its nested calls but without a transaction, so the host calls OpenBlock for the next
// attempt.
func (t *Turnstile) Yield(call CallID, next Holder) (granted bool, signals []Signal) {
	t.signals = t.signals[:0]
	if !t.turn.has(call) {
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	}
	if t.closed {
		return true, nil
	}

	t.supersede(next)
	yielded := t.turn
	yielded.initiator, yielded.holder, yielded.wounded = 0, Holder{}, false
	t.turn = turn{}

	return t.requeue(waiter{call: call, holder: next, yielded: &yielded})
}

// Resume is the second half of Yield, for a call that has given up its turn with Leave, and needs it back for an attempt of its
// transaction. The call waits with the priority of next, and gets a non-transactional turn.
func (t *Turnstile) Resume(call CallID, next Holder) (granted bool, signals []Signal) {
	t.signals = t.signals[:0]
	if len(t.queue) == 0 && t.isTurnFree() && t.lockAllows(next) {
		t.enter(call, Holder{})
		return true, nil
	}

	return t.requeue(waiter{call: call, holder: next, yielded: &turn{call: call}})
}

// Expedite moves a call that waits to get its turn back to the front of the queue, as a non-transactional call. It is for a
// method whose context has ended, and which needs the turn only to return. Use it at most once per call, so that nobody starves.
func (t *Turnstile) Expedite(call CallID) []Signal {
	t.signals = t.signals[:0]
	i := slices.IndexFunc(t.queue, func(w waiter) bool { return w.call == call })
	if i < 0 {
		return nil
	}

	w := t.queue[i]
	w.holder = Holder{}
	copy(t.queue[1:i+1], t.queue[:i])
	t.queue[0] = w

	return t.grantOrWound()
}

// requeue queues a call that has just given up the turn, behind the other calls. If the call gets the turn immediately, requeue
// returns true instead of signaling a Grant.
func (t *Turnstile) requeue(w waiter) (granted bool, signals []Signal) {
	t.push(w)
	t.admit()

	for i, s := range t.signals {
		if s.Kind == Grant && s.Call == w.call {
			t.signals = append(t.signals[:i], t.signals[i+1:]...)
			granted = true
			break
		}
	}

	return granted, t.woundForWaiters()
}

// Lock requests the lock on the transactional state for a call that has the turn. It returns true immediately if the same attempt
// already holds the lock. A call that is refused still has its turn, and must call Leave.
func (t *Turnstile) Lock(call CallID, holder Holder) (granted bool, signals []Signal) {
	t.signals = t.signals[:0]
	switch {
	case holder.IsPlain() || t.closed || !t.turn.has(call) || t.isEnded(holder.Attempt) || t.Passed(holder.Attempt):
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	case t.lock.Attempt == holder.Attempt:
		return true, nil
	case t.lock.IsPlain():
		t.lock, t.lockWounded = holder, t.turn.wounded && t.turn.holder.Attempt == holder.Attempt
		return true, t.woundForWaiters()
	}

	t.lockQueue = append(t.lockQueue, lockWaiter{call: call, holder: holder})
	return false, t.woundForWaiters()
}

// Leave records that call's turn has ended. A lock that its attempt has taken stays held.
func (t *Turnstile) Leave(call CallID) []Signal {
	t.signals = t.signals[:0]
	hadTurn := t.turn.has(call) || len(t.readers) > 0 && t.unshare(call)
	t.turn.remove(call)

	if t.Waiting() == 0 {
		return nil
	}

	if !hadTurn {
		t.dropQueued(call)
	}

	t.dropLockWaiter(call)
	return t.grantOrWound()
}

// Unlock frees the lock of an attempt that continues to run, unless the attempt has the turn. The attempt may take the lock
// again.
func (t *Turnstile) Unlock(a Attempt) []Signal {
	t.signals = t.signals[:0]
	if t.lock.Attempt != a || t.turn.holder.Attempt == a {
		return nil
	}

	t.lock = Holder{}
	t.lockWounded = false
	return t.grantOrWound()
}

// Release frees everything that an attempt holds here, when it is submitted or aborted. Its lock becomes free immediately. A turn
// of the attempt counts as non-transactional until it ends. Calls of this attempt and of earlier attempts are refused, whether
// they are waiting now or arrive later.
func (t *Turnstile) Release(a Attempt) []Signal {
	t.signals = t.signals[:0]
	t.release(a)
	return t.grantOrWound()
}

func (t *Turnstile) release(a Attempt) {
	t.markEnded(a)
	t.earlyRelease.release(a)
	if t.lock.Attempt == a {
		t.lock = Holder{}
		t.lockWounded = false
	}

	if t.turn.holder.Attempt == a {
		t.turn.initiator, t.turn.holder, t.turn.wounded = 0, Holder{}, false
	}

	t.refuse(func(holder Holder) bool { return holder.Attempt.ID == a.ID && holder.Attempt.N <= a.N })
}

// Cancel records that call is no longer waiting. No further signals are sent for it. If it was granted in the meantime, it must
// still call Leave.
func (t *Turnstile) Cancel(call CallID) []Signal {
	t.signals = t.signals[:0]
	t.dropQueued(call)
	t.dropLockWaiter(call)
	return t.grantOrWound()
}

// Drop releases everything that is held by a client whose ids have ended (see [End]), and refuses its late calls.
func (t *Turnstile) Drop(client uint64) []Signal {
	t.signals = t.signals[:0]
	isOfClient := func(holder Holder) bool { return !holder.IsPlain() && holder.Attempt.ID.Client == client }

	// Sequence number 0 stands for all ids of the client.
	t.markEnded(Attempt{ID: ID{Client: client}})
	if isOfClient(t.lock) {
		t.release(t.lock.Attempt)
	}
	if isOfClient(t.turn.holder) {
		t.release(t.turn.holder.Attempt)
	}

	t.refuse(isOfClient)
	return t.grantOrWound()
}

// Outwait is for a transaction's call that the activation no longer admits, and that waits for the activation to end instead.
// Like a queued call, it wounds younger holders. hasYounger reports whether a holder is wounded, or a younger transaction is
// waiting to get a yielded turn back. Such a turn then comes back without waiting for the lock, which the older transaction may
// hold.
func (t *Turnstile) Outwait(holder Holder) (hasYounger bool, signals []Signal) {
	t.signals = t.signals[:0]
	if holder.Need == NeedsTurn { // the activation does not end while its lock is held
		holder.Need = NeedsLock
	}

	t.woundFor(holder, true) // true: holder also waits for the turn
	hasYounger = t.lockWounded || t.turn.wounded
	for i := range t.queue {
		if w := &t.queue[i]; w.yielded != nil && !w.holder.IsPlain() && !holder.IsPlain() && holder.mayWound(w.holder) {
			w.holder = Holder{}
			hasYounger = true
		}
	}

	t.admit()
	return hasYounger, t.signals
}

// Close refuses all waiting and future calls. Running calls continue until they leave.
func (t *Turnstile) Close() []Signal {
	t.signals = t.signals[:0]
	t.closed = true
	t.refuse(func(Holder) bool { return true })
	return t.signals
}

// Held returns the attempt that holds the lock. If the lock is held for a long time, the host asks the attempt's coordinator
// whether it is still running, because a message may have been lost.
func (t *Turnstile) Held() (holder Holder, ok bool) { return t.lock, !t.lock.IsPlain() }

// Wounded returns the attempts that were wounded and still hold the lock or the turn, so that the host can notify their
// coordinators again.
func (t *Turnstile) Wounded() []Attempt {
	var attempts []Attempt
	if t.lockWounded {
		attempts = append(attempts, t.lock.Attempt)
	}
	if t.turn.wounded && !(t.lockWounded && t.turn.holder.Attempt == t.lock.Attempt) {
		attempts = append(attempts, t.turn.holder.Attempt)
	}

	return attempts
}

// Idle reports whether nothing is running, waiting or held, so that the grain may be deactivated.
func (t *Turnstile) Idle() bool {
	return t.isTurnFree() && t.lock.IsPlain() && len(t.queue) == 0
}

// Blank reports whether t is equivalent to a new Turnstile: nothing is running, waiting or held, and no attempt is remembered.
func (t *Turnstile) Blank() bool {
	return t.Idle() && len(t.lockQueue) == 0 && len(t.ended.attempts) == 0 && t.earlyRelease == nil && !t.closed
}

// Running reports whether any call has the turn.
func (t *Turnstile) Running() bool { return !t.turn.free() || len(t.readers) > 0 }

// Waiting returns the number of waiting calls.
func (t *Turnstile) Waiting() int { return len(t.queue) + len(t.lockQueue) }

// Queued returns the number of calls that wait for the turn.
func (t *Turnstile) Queued() int { return len(t.queue) }
