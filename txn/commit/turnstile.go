package commit

import (
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// A Turnstile is the admission queue and the lock of one activation. grains/host calls Arrive or Share for each call, Lock
// before a block's call uses transactional state, Leave when a turn ends, and Release when an attempt is submitted or
// aborted. No method blocks: each returns signals, which tell the host whom to wake, refuse or wound. A plain call is one
// outside of any block. Early lock release is in turnstile_pass.go.
//
// The helpers in turnstile_queue.go append their signals to t.out. admit gives a free turn to the next waiter.
// woundForWaiters wounds each holder that an older block waits for, once. settle grants a free lock, and then does both.
// supersede ends the earlier attempts of a block, and refuses their waiting calls.

// CallID names one call at one activation; the host gives them out, from 1.
type CallID uint64

// Holder says for which attempt of which block a call runs. The zero Holder is a plain call.
type Holder struct {
	Attempt   Attempt
	Timestamp Timestamp
	Need      Need // is set by the host for each call, and does not travel
}

// Need says what a call of a block waits for at a [Turnstile].
type Need uint8

const (
	// NeedsLock: the turn, and that no other attempt has the lock.
	NeedsLock Need = iota
	// NeedsTurn: the turn alone, because the attempt reads a [Cut]. It wounds a younger block that has the turn.
	NeedsTurn
	// AwaitsTurn is NeedsTurn for a call that no turn waits for. It cannot be part of a deadlock, so it wounds nobody.
	AwaitsTurn
)

// IsPlain says whether h is of no block.
func (h Holder) IsPlain() bool { return h.Attempt.IsZero() }

// before says whether h may wound o: h is the older block, or a later attempt of the same block. The earlier attempt is then
// over, although this turnstile has not heard of it.
func (h Holder) before(o Holder) bool {
	if h.Attempt.ID == o.Attempt.ID {
		return h.Attempt.N > o.Attempt.N
	}
	return h.Timestamp.Older(o.Timestamp)
}

// SignalKind says what the host must do.
type SignalKind uint8

const (
	// Grant: what Call waited for is its own now.
	Grant SignalKind = iota + 1
	// Wound: tell the coordinator of Attempt that an older block needs what the attempt holds here. It
	// comes once for each attempt; see [Turnstile.Wounded] for telling again. A coordinator whose
	// attempt is over answers with its outcome, and the host then calls Release.
	Wound
	// Refuse: Call waits no longer and has nothing.
	Refuse
)

// Signal is what a [Turnstile] asks of its host.
type Signal struct {
	Kind    SignalKind
	Call    CallID  // of Grant and Refuse
	Attempt Attempt // of Wound
}

// Turnstile admits calls to one activation of a grain: it decides which call runs a turn, and which attempt holds the lock
// of the transactional state. The zero Turnstile is open and idle. It is not safe for concurrent use: the host guards it,
// and acts on signals afterwards. The signals that a method returns are valid until the next call of any method.
//
// # Who waits for what
//
// A plain call waits for the turn. A call of a block is admitted only when the turn is free, and the lock is free or its
// attempt's. So a call that needs the lock never keeps the turn from the lock's holder. Only an opener, a call that has
// begun a block in its own turn, waits for the lock while it has the turn. No other waiting call holds anything here. A
// block that takes no lock waits for the turn alone: see [Need].
//
// # Who shares the turn
//
// Calls that only read may have the turn together ([Turnstile.Share]), and no other call runs meanwhile. Only plain calls
// share, because for a block the turn acts as a lock. A reader that is about to open a block first gets the turn for itself
// ([Turnstile.Alone]). It gives up its share while it waits: two readers that kept their shares would wait for each other
// for ever.
//
// # Why there is no deadlock
//
// A block that waits for the lock or the turn of a younger block wounds that block. The coordinator aborts the wounded
// attempt, which gives up both, and its opener's turn too ([Turnstile.Yield]). So only younger blocks go on waiting for
// older ones, and that order has no cycle. A submitted attempt waits for the log alone. Plain calls are never wounded: if
// they wait for each other in a ring, their deadlines end them. The same holds for a block that was opened in a call from
// another grain's plain turn, and needs that grain again.
//
// # Why nobody starves
//
// The queue is a row of positions in order of arrival. A plain call keeps its position. A position that a block's call has
// taken goes to the oldest block that can run. So each grant brings a plain call nearer to the front. The oldest block keeps
// its timestamp over its retries, and waits for no other block for long: the others are wounded, submitted or done. A new
// reader does not join those that share the turn while another call waits that could run once they have left.
type Turnstile struct {
	turn         turn
	readers      []CallID // that share the turn, which is free for nobody else meanwhile
	lock         Holder   // zero: free
	lockQueue    []lockWaiter
	queue        []waiter
	buffer       []waiter      // the memory of queue, from its beginning
	ended        ended         // attempts that were released; their late calls are refused
	earlyRelease *earlyRelease // nil until blocks have waited here
	out          []Signal
	closed       bool
	cold         bool // calls of Share have the turn alone
	lockWounded  bool // lock's attempt was wounded

	blindToTurns   mutations.Switch // a fault for tests: turns do not count as held
	blindToReaders bool             // another: who shares the turn keeps nobody from it
}

// turn is who runs: a call, and the calls of its own chain that came back to the grain.
type turn struct {
	call    CallID   // the first; 0 once it left
	nested  []CallID // those inside it
	opener  CallID   // which of them opened holder's block here; 0: it came with the call
	holder  Holder   // whose block the turn counts for; zero: plain, or submitted
	wounded bool     // holder was wounded
	shared  bool     // call is a reader, and has the turn alone only because the turnstile is cold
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

	if t.opener == c || t.free() {
		t.opener = 0
		t.holder = Holder{}
		t.wounded = false
	}
}

// waiter waits for the turn: a new call, one that gave up its share, or a whole turn that was yielded.
type waiter struct {
	call    CallID
	shared  bool // it would share the turn
	by      Holder
	yielded *turn // the turn that it gets back, if it has yielded one
}

// lockWaiter has the turn, and waits for the lock.
type lockWaiter struct {
	call CallID
	by   Holder
}

// Arrive asks for a turn for call. within is the call of the same call chain that has this turn already, or 0. If there is
// one, call runs inside its turn. Arrive returns true if call may run now. Otherwise a Grant or a Refuse is among these
// signals, or comes later.
func (t *Turnstile) Arrive(call CallID, by Holder, within CallID) (granted bool, out []Signal) {
	t.out = t.out[:0]
	if t.closed || !by.IsPlain() && t.isEnded(by.Attempt) {
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	}

	if by.Attempt.N > 1 {
		t.supersede(by)
	}

	if within != 0 && t.turn.has(within) {
		t.turn.nested = append(t.turn.nested, call)
		return true, nil
	}

	if t.vacant() && t.fits(by) {
		t.enter(call, by)
		if len(t.queue) == 0 && len(t.lockQueue) == 0 {
			return true, t.out
		}
		return true, t.woundForWaiters()
	}

	t.push(waiter{call: call, by: by})
	return false, t.woundForWaiters()
}

// Share is Arrive for a plain call that only reads: it may have the turn together with other readers. If within is one of
// those readers, call joins them even if others wait. Those wait for within, which waits for call.
func (t *Turnstile) Share(call, within CallID) (granted bool, out []Signal) {
	t.out = t.out[:0]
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

// Alone has a reader give up its share, and queue for the whole turn behind all waiting calls. After false, call has no turn
// until a Grant follows.
func (t *Turnstile) Alone(call CallID) (granted bool, out []Signal) {
	t.out = t.out[:0]
	if t.turn.has(call) {
		return true, nil
	}
	if !t.unshare(call) {
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	}

	return t.requeue(waiter{call: call})
}

// Cold says that the grain is not activated yet. Until Warm, calls of Share get the turn alone, so that the first of them
// can activate the grain.
func (t *Turnstile) Cold() { t.cold = true }

// Warm says that the grain is activated. A reader that has had the turn alone because of Cold now shares it.
func (t *Turnstile) Warm() []Signal {
	t.out = t.out[:0]
	t.cold = false
	if t.turn.shared && t.turn.holder.IsPlain() && len(t.turn.nested) == 0 {
		t.readers = append(t.readers, t.turn.call)
		t.turn = turn{nested: t.turn.nested}
		t.admit()
	}

	return t.out
}

// Passes says whether Arrive, or Share if share is set, would grant the turn at once. It has nothing to do with
// [Turnstile.Pass].
func (t *Turnstile) Passes(by Holder, within CallID, share bool) bool {
	switch {
	case within != 0 && t.Has(within):
		return true
	case share:
		return t.turn.free() && !t.contended()
	}

	return t.vacant() && t.fits(by)
}

// Has says whether call has the turn, alone or with others.
func (t *Turnstile) Has(call CallID) bool { return t.turn.has(call) || t.shares(call) }

func (t *Turnstile) shares(call CallID) bool { return slices.Contains(t.readers, call) }

// unshare says whether call shared the turn; it does no longer.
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

// vacant says whether one call may have the turn alone.
func (t *Turnstile) vacant() bool {
	return t.turn.free() && (len(t.readers) == 0 || t.blindToReaders)
}

// contended says whether anybody waits who could have the turn, were it free.
func (t *Turnstile) contended() bool {
	for i := range t.queue {
		if t.fits(t.queue[i].by) {
			return true
		}
	}

	return false
}

func (t *Turnstile) enter(call CallID, by Holder) {
	t.turn.call, t.turn.holder = call, by // a free turn has nothing else in it
}

// fits says whether a call of by could run if the turn were free.
func (t *Turnstile) fits(by Holder) bool {
	return by.IsPlain() || t.lock.IsPlain() || t.lock.Attempt == by.Attempt || by.Need != NeedsLock
}

// OpenBlock says that call, which has the turn, opened a block: from now on its turn counts as held by
// that block. It may be wounded at once, by an older block that waits here.
func (t *Turnstile) OpenBlock(call CallID, by Holder) []Signal {
	t.out = t.out[:0]
	if t.turn.has(call) && t.turn.holder.IsPlain() {
		t.turn.opener, t.turn.holder, t.turn.wounded = call, by, false
	}
	return t.woundForWaiters()
}

// CloseBlock says that the block that call had opened is submitted or over: its turn is plain again.
func (t *Turnstile) CloseBlock(call CallID) {
	if t.turn.opener == call {
		t.turn.opener, t.turn.holder, t.turn.wounded = 0, Holder{}, false
	}
}

// Yield gives up the turn in which call had opened a block, after the attempt was aborted and released. It queues for the
// turn again, behind all waiting calls that are plain or of older blocks. After false, a Grant follows. The turn comes back
// with its nested calls, and without a block: the host calls OpenBlock for the next attempt.
func (t *Turnstile) Yield(call CallID, next Holder) (granted bool, out []Signal) {
	t.out = t.out[:0]
	if !t.turn.has(call) {
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	}
	if t.closed {
		return true, nil
	}

	t.supersede(next)
	yielded := t.turn
	yielded.opener, yielded.holder, yielded.wounded = 0, Holder{}, false
	t.turn = turn{}

	return t.requeue(waiter{call: call, by: next, yielded: &yielded})
}

// Resume is the second half of Yield, for a call that has given up its turn by Leave, and needs it back for an attempt of
// its block. It waits as the block next, and gets a plain turn.
func (t *Turnstile) Resume(call CallID, next Holder) (granted bool, out []Signal) {
	t.out = t.out[:0]
	if len(t.queue) == 0 && t.vacant() && t.fits(next) {
		t.enter(call, Holder{})
		return true, nil
	}

	return t.requeue(waiter{call: call, by: next, yielded: &turn{call: call}})
}

// Expedite moves a call that waits to get its turn back to the front of the queue, as a plain call. It is for a method whose
// context has ended, and which needs the turn only to return. Use it at most once per call, so that nobody starves.
func (t *Turnstile) Expedite(call CallID) []Signal {
	t.out = t.out[:0]
	i := slices.IndexFunc(t.queue, func(w waiter) bool { return w.call == call })
	if i < 0 {
		return nil
	}

	w := t.queue[i]
	w.by = Holder{}
	copy(t.queue[1:i+1], t.queue[:i])
	t.queue[0] = w

	return t.settle()
}

// requeue queues a call that has just given up the turn, behind the others. If the call gets the turn at once, requeue
// returns true in place of its Grant.
func (t *Turnstile) requeue(w waiter) (granted bool, out []Signal) {
	t.push(w)
	t.admit()

	for i, s := range t.out {
		if s.Kind == Grant && s.Call == w.call {
			t.out = append(t.out[:i], t.out[i+1:]...)
			granted = true
			break
		}
	}

	return granted, t.woundForWaiters()
}

// Lock asks for the lock of the transactional state for a call that has the turn. It is true at once
// where the same attempt holds it already. A call that is refused still has its turn, and has to Leave.
func (t *Turnstile) Lock(call CallID, by Holder) (granted bool, out []Signal) {
	t.out = t.out[:0]
	switch {
	case by.IsPlain() || t.closed || !t.turn.has(call) || t.isEnded(by.Attempt) || t.Passed(by.Attempt):
		return false, t.emit(Signal{Kind: Refuse, Call: call})
	case t.lock.Attempt == by.Attempt:
		return true, nil
	case t.lock.IsPlain():
		t.lock, t.lockWounded = by, t.turn.wounded && t.turn.holder.Attempt == by.Attempt
		return true, t.woundForWaiters()
	}

	t.lockQueue = append(t.lockQueue, lockWaiter{call: call, by: by})
	return false, t.woundForWaiters()
}

// Leave says that call's turn ended. A lock that its attempt took stays.
func (t *Turnstile) Leave(call CallID) []Signal {
	t.out = t.out[:0]
	had := t.turn.has(call) || len(t.readers) > 0 && t.unshare(call)
	t.turn.remove(call)

	if t.Waiting() == 0 {
		return nil
	}

	if !had {
		t.dropQueued(call)
	}

	t.dropLockWaiter(call)
	return t.settle()
}

// Unlock frees the lock of an attempt that goes on, unless that has the turn. The attempt may take the lock again.
func (t *Turnstile) Unlock(a Attempt) []Signal {
	t.out = t.out[:0]
	if t.lock.Attempt != a || t.turn.holder.Attempt == a {
		return nil
	}

	t.lock = Holder{}
	t.lockWounded = false
	return t.settle()
}

// Release frees what an attempt holds here, when it is submitted or aborted. Its lock is free at once. A turn of the attempt
// counts as plain until it ends. Calls of this attempt and of earlier ones are refused, whether they wait now or come later.
func (t *Turnstile) Release(a Attempt) []Signal {
	t.out = t.out[:0]
	t.release(a)
	return t.settle()
}

func (t *Turnstile) release(a Attempt) {
	t.end(a)
	t.earlyRelease.release(a)
	if t.lock.Attempt == a {
		t.lock = Holder{}
		t.lockWounded = false
	}

	if t.turn.holder.Attempt == a {
		t.turn.opener, t.turn.holder, t.turn.wounded = 0, Holder{}, false
	}

	t.refuse(func(by Holder) bool { return by.Attempt.ID == a.ID && by.Attempt.N <= a.N })
}

// Cancel says that call waits no longer. Nothing is said of it any more; if it had been granted
// meanwhile, it still has to Leave.
func (t *Turnstile) Cancel(call CallID) []Signal {
	t.out = t.out[:0]
	t.dropQueued(call)
	t.dropLockWaiter(call)
	return t.settle()
}

// Drop releases everything of a client whose ids have ended, see [End], and refuses its late calls.
func (t *Turnstile) Drop(client uint64) []Signal {
	t.out = t.out[:0]
	of := func(by Holder) bool { return !by.IsPlain() && by.Attempt.ID.Client == client }

	// Sequence 0 stands for all ids of the client.
	t.end(Attempt{ID: ID{Client: client}})
	if of(t.lock) {
		t.release(t.lock.Attempt)
	}
	if of(t.turn.holder) {
		t.release(t.turn.holder.Attempt)
	}

	t.refuse(of)
	return t.settle()
}

// Outwait is for a block's call that is no longer admitted, and waits for the activation to end instead. Like a queued call,
// it wounds younger holders. younger says whether a holder is wounded, or a younger block waits to get a yielded turn back.
// Such a turn then comes back without waiting for the lock, which the older block may hold.
func (t *Turnstile) Outwait(by Holder) (younger bool, out []Signal) {
	t.out = t.out[:0]
	if by.Need == NeedsTurn { // the activation does not end while its lock is held
		by.Need = NeedsLock
	}

	t.woundFor(by, true) // true: by waits for the turn too
	younger = t.lockWounded || t.turn.wounded
	for i := range t.queue {
		if w := &t.queue[i]; w.yielded != nil && !w.by.IsPlain() && !by.IsPlain() && by.before(w.by) {
			w.by = Holder{}
			younger = true
		}
	}

	t.admit()
	return younger, t.out
}

// Close refuses all that wait and all that come. What runs goes on until it leaves.
func (t *Turnstile) Close() []Signal {
	t.out = t.out[:0]
	t.closed = true
	t.refuse(func(Holder) bool { return true })
	return t.out
}

// Held returns the attempt that holds the lock. A host asks the coordinator of one that is held for
// long whether it still runs: a message may have been lost.
func (t *Turnstile) Held() (by Holder, ok bool) { return t.lock, !t.lock.IsPlain() }

// Wounded returns the attempts that were wounded and still hold something here, so that the host can
// tell their coordinators again.
func (t *Turnstile) Wounded() []Attempt {
	var as []Attempt
	if t.lockWounded {
		as = append(as, t.lock.Attempt)
	}
	if t.turn.wounded && !(t.lockWounded && t.turn.holder.Attempt == t.lock.Attempt) {
		as = append(as, t.turn.holder.Attempt)
	}

	return as
}

// Idle says whether nothing runs, waits or is held, so that the activation may go.
func (t *Turnstile) Idle() bool {
	return t.vacant() && t.lock.IsPlain() && len(t.queue) == 0
}

// Blank says whether t is as good as a new one: nothing runs, waits or is held, nor is any attempt remembered.
func (t *Turnstile) Blank() bool {
	return t.Idle() && len(t.lockQueue) == 0 && len(t.ended.attempts) == 0 && t.earlyRelease == nil && !t.closed
}

// Running says whether any call has the turn.
func (t *Turnstile) Running() bool { return !t.turn.free() || len(t.readers) > 0 }

// Waiting is how many calls wait.
func (t *Turnstile) Waiting() int { return len(t.queue) + len(t.lockQueue) }

// Queued is how many of them wait for the turn.
func (t *Turnstile) Queued() int { return len(t.queue) }
