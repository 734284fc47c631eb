package commit

// This file ensures that a transaction commits at most once. The decider calls mayCommit before each decision, and records the
// result with commit or refuse. Inquire and Peek read the same records. All of this runs while an entry is being applied. A
// client's horizon is the sequence number (ID.Seq) up to which its outcomes are forgotten. Client numbers are managed in
// client_numbers.go.
//
// A decision may still be in flight when somebody asks for its outcome. So inquire records the abort before it answers Aborted,
// and mayCommit refuses that decision when it arrives. The same applies to an external call (one that no grain has made) that
// causes transactions with ids of their own: once the call is aborted none of them commits, and once one of them has committed the
// call counts as committed.

// outcomes remembers the clients of a ledger and the outcomes of their transactions, so that a retry, a duplicate and an inquiry
// all get the same answer. Its memory is bounded: an id whose outcome was dropped is Forgotten, and can never commit again.
type outcomes struct {
	config   *Config
	progress *progress
	faults   *faults

	nextClient uint64 // the lowest number that has not been assigned
	clients    clients
	byID       *table[ID, storedOutcome] // the stored outcomes, by transaction
	bytes      int                       // the size of clients and byID, as client.cost counts it
}

func newOutcomes(c *Config, p *progress, f *faults) *outcomes {
	return &outcomes{config: c, progress: p, faults: f, nextClient: 1, byID: newTable[ID, storedOutcome]()}
}

// storedOutcome is the stored outcome of one transaction.
type storedOutcome struct {
	committed    bool
	causedCommit bool // the id belongs to a call, and a transaction that the call caused has committed under another id
	hasReply     bool
	n            uint32 // the attempt that committed, or the last aborted attempt
	reply        storedReply
}

// result builds the result of a command about a committed transaction.
func (k storedOutcome) result(code Code, id ID) Result {
	return Result{Code: code, Attempt: Attempt{ID: id, N: k.n}, Reply: k.replyBytes(), HasReply: k.hasReply}
}

// maxSeq bounds sequence numbers, so that their sums cannot overflow.
const maxSeq = 1 << 62

// mayCommit reports whether the earlier outcomes allow an attempt to commit. call is [Decision.Call].
func (o *outcomes) mayCommit(a, call Attempt) (refusal Result, ok bool) {
	id := a.ID
	if id.Seq == 0 || id.Seq > maxSeq || a.N == 0 || a.N == AllAttempts {
		return invalid("no such attempt"), false
	}

	// A ledger other than ledger 0 learns of client numbers only when it encounters them. This admits all numbers up to the
	// greater of the two.
	o.admit(max(id.Client, call.ID.Client))
	c, known := o.clients.get(id.Client)
	if !known || id.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: a}, false
	}

	if k, ok := o.byID.get(id); ok && !o.faults.commitTwice.On() {
		if k.committed {
			return k.result(AlreadyCommitted, id), false
		}
		if a.N <= k.n {
			return Result{Code: Refused, Attempt: Attempt{ID: id, N: k.n}}, false
		}
	}

	if o.callHasEnded(call) {
		o.refuse(a, Result{}) // the result names the call, so that the coordinator does not retry
		return Result{Code: Refused, Attempt: call}, false
	}

	return Result{}, true
}

// callHasEnded reports whether the transactions that this execution of a call has caused can no longer commit, because the call
// was reported as aborted or was retried. It returns false if the call's outcome is forgotten, because work that the call has
// begun may continue.
func (o *outcomes) callHasEnded(call Attempt) bool {
	k, ok := o.byID.get(call.ID)
	return !call.IsZero() && ok && k.n >= call.N
}

// refuse records that an attempt will never commit, and returns r with that attempt.
func (o *outcomes) refuse(a Attempt, r Result) Result {
	o.keep(a.ID, storedOutcome{n: a.N})
	r.Attempt = a
	return r
}

// commit records that a decision has committed.
func (o *outcomes) commit(d *Decision) {
	o.keep(d.Attempt.ID, storedOutcome{committed: true, n: d.Attempt.N, hasReply: d.HasReply, reply: newStoredReply(d.Reply)})
	o.noteCausedCommit(d.Call.ID)
}

// noteCausedCommit records that a transaction which a call caused has committed, if the call's outcome is still remembered.
func (o *outcomes) noteCausedCommit(call ID) {
	c, known := o.clients.get(call.Client)
	if call.IsZero() || !known || call.Seq <= c.horizon || call.Seq > maxSeq {
		return
	}

	k, _ := o.byID.get(call)
	k.causedCommit = true
	o.keep(call, k)
}

// inquire returns the outcome of a transaction. It never returns Aborted for a transaction that may still commit, or that the
// ledger has forgotten.
func (o *outcomes) inquire(q Inquire) Result {
	if q.ID.Seq == 0 || q.ID.Seq > maxSeq {
		return invalid("no such sequence")
	}

	c, known := o.clients.get(q.ID.Client)
	if !known || q.ID.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: Attempt{ID: q.ID}}
	}

	k, ok := o.byID.get(q.ID)
	// The commit of a transaction that the call caused counts only for an inquiry about all attempts. An inquiry about one
	// attempt comes from a coordinator, which is asking about its own transaction.
	if ok && (k.committed || k.causedCommit && q.N == 0) {
		return k.result(Committed, q.ID)
	}
	if !ok && q.ID.Seq > c.highest && q.ID.Seq-c.highest > uint64(o.config.Window) {
		return invalid("the sequence is too far ahead of its client's") // its record would evict live records
	}

	return o.abort(Attempt{ID: q.ID, N: q.lastAborted(k.n)})
}

// lastAborted returns the last attempt that q aborts, given that the attempts up to n are already aborted.
func (q Inquire) lastAborted(n uint32) uint32 {
	switch {
	case q.Past > AllAttempts-n:
		return AllAttempts
	case q.Past > 0:
		return n + q.Past
	case q.N == 0:
		return AllAttempts
	}

	return max(n, q.N)
}

// abort records that no attempt up to a will commit. The client must be known, and the transaction must not have committed.
func (o *outcomes) abort(a Attempt) Result {
	k, _ := o.byID.get(a.ID)
	a.N = max(a.N, k.n)
	if !o.faults.skipAbortRecord.On() {
		o.keep(a.ID, storedOutcome{n: a.N})
	}

	return Result{Code: Aborted, Attempt: a}
}

// peek returns the outcome of a transaction so far, and records nothing.
func (o *outcomes) peek(q Peek) Result {
	if q.ID.Seq == 0 || q.ID.Seq > maxSeq {
		return invalid("no such sequence")
	}

	c, known := o.clients.get(q.ID.Client)
	if !known && !o.isNew(q.ID.Client) || q.ID.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: Attempt{ID: q.ID}}
	}
	if k, _ := o.byID.get(q.ID); k.committed || k.causedCommit && q.Parts {
		return k.result(Committed, q.ID)
	}

	return Result{Code: Done, After: c.highest}
}

// keep records an outcome of a known client, and forgets the oldest outcomes that no longer fit. It never clears causedCommit.
func (o *outcomes) keep(id ID, k storedOutcome) {
	c, _ := o.clients.get(id.Client)
	old, existed := o.byID.get(id)
	k.causedCommit = k.causedCommit || old.causedCommit

	if !existed {
		if c.records == 0 || id.Seq < c.lowest {
			c.lowest = id.Seq
		}
		c.records++
		o.bytes += outcomeCost
	}

	o.byID.put(id, k)
	o.bytes += k.reply.len() - old.reply.len()
	c.bytes += k.reply.len() - old.reply.len()
	c.touched = o.progress.pos

	if window := uint64(o.config.Window); id.Seq > c.horizon+window {
		o.forgetUpTo(id.Client, &c, id.Seq-window)
	}

	c.highest = max(c.highest, id.Seq)
	if o.progress.format >= formatV3 {
		o.dropReplies(id, k.reply.len(), &c)
	} else { // the behavior of builds before format 3
		for c.bytes > o.config.KeptBytes && c.horizon+1 < c.highest {
			o.forgetUpTo(id.Client, &c, c.horizon+1)
		}
	}

	o.clients.put(id.Client, c)
}

// dropReplies drops the replies of a client's lowest sequence numbers until the remaining replies fit. A reply of size bytes has
// just been stored for id. The search resumes at c.firstReplySeq, because no lower sequence number has a reply. The outcomes are
// kept: a call that was reported as aborted may still be running, and none of its transactions may commit.
func (o *outcomes) dropReplies(id ID, size int, c *client) {
	if size > 0 {
		c.firstReplySeq = min(c.firstReplySeq, id.Seq)
	}

	c.firstReplySeq = max(c.firstReplySeq, c.lowest)
	for ; c.bytes > o.config.KeptBytes && c.firstReplySeq < c.highest; c.firstReplySeq++ {
		id.Seq = c.firstReplySeq
		if k, ok := o.byID.get(id); ok && k.reply.len() > 0 {
			o.dropReply(id, k, c)
		}
	}
}

// dropAllReplies drops the replies of all clients. The outcomes are kept.
func (o *outcomes) dropAllReplies() {
	all := o.byID.capture()
	defer o.byID.release()

	for id, k := range all.all {
		if k.reply.len() > 0 {
			c, _ := o.clients.get(id.Client)
			o.dropReply(id, k, &c)
			o.clients.put(id.Client, c)
		}
	}
}

func (o *outcomes) dropReply(id ID, k storedOutcome, c *client) {
	c.bytes -= k.reply.len()
	o.bytes -= k.reply.len()
	k.reply = storedReply{}
	k.hasReply = false
	o.byID.put(id, k)
}

// forgetUpTo raises the horizon of client n, and drops the outcomes up to the new horizon. That takes at most Config.Window
// steps, however far the horizon rises. The caller must store c.
func (o *outcomes) forgetUpTo(n uint64, c *client, horizon uint64) {
	if horizon <= c.horizon {
		return
	}

	last := min(horizon, c.highest)
	for ; c.records > 0 && c.lowest <= last; c.lowest++ {
		id := ID{Client: n, Seq: c.lowest}
		if k, ok := o.byID.get(id); ok {
			c.records--
			c.bytes -= k.reply.len()
			o.bytes -= outcomeCost + k.reply.len()
			o.byID.remove(id)
		}
	}

	c.horizon, c.lowest = horizon, max(c.lowest, horizon+1) // the next record may be far ahead
	c.highest = max(c.highest, horizon)
}

// Remembered returns the approximate number of bytes that the ledger uses for clients and the outcomes of their transactions.
func (l *Ledger) Remembered() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.outcomes.bytes
}
