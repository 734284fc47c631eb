package commit

// This file makes blocks commit at most once. The decider asks mayCommit before each decision, and records the result by
// commit or refuse. Inquire and Peek read the same records. All run while an entry is applied. A sequence here is ID.Seq,
// and a client's horizon is the sequence up to which its outcomes are forgotten. Client numbers are in outcomes_clients.go.
//
// A decision may still be on its way when somebody asks for its outcome. So inquire records the abort before it answers
// Aborted, and mayCommit refuses that decision when it arrives. The same holds for a call from outside whose blocks have ids
// of their own (its parts): once the call is aborted no part commits, and once a part has committed the call counts as
// committed.

// outcomes remembers the clients of a ledger, and what became of their blocks. So a retry, a duplicate and a question all get the
// same answer. Memory is bounded: an id whose outcome was dropped is Forgotten, and can never commit again.
type outcomes struct {
	config   *Config
	progress *progress
	faults   *faults

	nextClient uint64 // the lowest number that was not given out
	clients    clients
	kept       *table[ID, keptOutcome]
	bytes      int // of clients and kept, as client.cost counts them
}

func newOutcomes(c *Config, p *progress, f *faults) *outcomes {
	return &outcomes{config: c, progress: p, faults: f, nextClient: 1, kept: newTable[ID, keptOutcome]()}
}

// keptOutcome is what became of one block.
type keptOutcome struct {
	committed bool
	part      bool // the id is that of a call, and another block has committed as a part of that call
	hasReply  bool
	n         uint32 // the attempt that committed, or the last that is aborted
	reply     keptReply
}

// result answers a command about a block that has committed.
func (k keptOutcome) result(code Code, id ID) Result {
	return Result{Code: code, Attempt: Attempt{ID: id, N: k.n}, Reply: k.answer(), HasReply: k.hasReply}
}

// maxSeq keeps sums of sequences from overflowing.
const maxSeq = 1 << 62

// mayCommit says whether the earlier outcomes allow an attempt to commit. call is [Decision.Call].
func (o *outcomes) mayCommit(a, call Attempt) (refusal Result, ok bool) {
	id := a.ID
	if id.Seq == 0 || id.Seq > maxSeq || a.N == 0 || a.N == AllAttempts {
		return invalid("no such attempt"), false
	}

	// A ledger after ledger 0 learns of client numbers only by meeting them. This admits all up to the greater one.
	o.admit(max(id.Client, call.ID.Client))
	c, known := o.clients.get(id.Client)
	if !known || id.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: a}, false
	}

	if k, ok := o.kept.get(id); ok && !o.faults.commitTwice.On() {
		if k.committed {
			return k.result(AlreadyCommitted, id), false
		}
		if a.N <= k.n {
			return Result{Code: Refused, Attempt: Attempt{ID: id, N: k.n}}, false
		}
	}

	if o.callHasEnded(call) {
		o.refuse(a, Result{}) // the answer names the call, so that the coordinator does not retry
		return Result{Code: Refused, Attempt: call}, false
	}

	return Result{}, true
}

// callHasEnded says whether no part of that execution of a call may commit any more: the call was reported as aborted, or was
// retried. It returns false if the call's outcome is forgotten, because work that the call has begun may go on.
func (o *outcomes) callHasEnded(call Attempt) bool {
	k, ok := o.kept.get(call.ID)
	return !call.IsZero() && ok && k.n >= call.N
}

// refuse records that an attempt will never commit, and returns r with that attempt.
func (o *outcomes) refuse(a Attempt, r Result) Result {
	o.keep(a.ID, keptOutcome{n: a.N})
	r.Attempt = a
	return r
}

// commit records that a decision has committed.
func (o *outcomes) commit(d *Decision) {
	o.keep(d.Attempt.ID, keptOutcome{committed: true, n: d.Attempt.N, hasReply: d.HasReply, reply: keepReply(d.Reply)})
	o.notePart(d.Call.ID)
}

// notePart notes that a part of a call has committed, if the call's outcome is remembered.
func (o *outcomes) notePart(call ID) {
	c, known := o.clients.get(call.Client)
	if call.IsZero() || !known || call.Seq <= c.horizon || call.Seq > maxSeq {
		return
	}

	k, _ := o.kept.get(call)
	k.part = true
	o.keep(call, k)
}

// inquire answers what became of a block. It never answers Aborted for a block that may still commit, or that it has forgotten.
func (o *outcomes) inquire(q Inquire) Result {
	if q.ID.Seq == 0 || q.ID.Seq > maxSeq {
		return invalid("no such sequence")
	}

	c, known := o.clients.get(q.ID.Client)
	if !known || q.ID.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: Attempt{ID: q.ID}}
	}

	k, ok := o.kept.get(q.ID)
	// A committed part counts only for a question about all attempts. A question about one attempt comes from a coordinator,
	// which asks about its own block.
	if ok && (k.committed || k.part && q.N == 0) {
		return k.result(Committed, q.ID)
	}
	if !ok && q.ID.Seq > c.highest && q.ID.Seq-c.highest > uint64(o.config.Window) {
		return invalid("the sequence is too far ahead of its client's") // its record would push out live ones
	}

	return o.abort(Attempt{ID: q.ID, N: q.through(k.n)})
}

// through returns the last attempt that q aborts, if those up to n are aborted already.
func (q Inquire) through(n uint32) uint32 {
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

// abort records that no attempt up to this one will commit. The client must be known, and the block must not have committed.
func (o *outcomes) abort(a Attempt) Result {
	k, _ := o.kept.get(a.ID)
	a.N = max(a.N, k.n)
	if !o.faults.answerUnlogged.On() {
		o.keep(a.ID, keptOutcome{n: a.N})
	}

	return Result{Code: Aborted, Attempt: a}
}

// peek answers what became of a block so far, and records nothing.
func (o *outcomes) peek(q Peek) Result {
	if q.ID.Seq == 0 || q.ID.Seq > maxSeq {
		return invalid("no such sequence")
	}

	c, known := o.clients.get(q.ID.Client)
	if !known && !o.isNew(q.ID.Client) || q.ID.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: Attempt{ID: q.ID}}
	}
	if k, _ := o.kept.get(q.ID); k.committed || k.part && q.Parts {
		return k.result(Committed, q.ID)
	}

	return Result{Code: Done, After: c.highest}
}

// keep records an outcome of a known client and forgets the oldest that no longer fit. It never clears the mark part.
func (o *outcomes) keep(id ID, k keptOutcome) {
	c, _ := o.clients.get(id.Client)
	old, had := o.kept.get(id)
	k.part = k.part || old.part

	if !had {
		if c.records == 0 || id.Seq < c.lowest {
			c.lowest = id.Seq
		}
		c.records++
		o.bytes += outcomeCost
	}

	o.kept.put(id, k)
	o.bytes += k.reply.len() - old.reply.len()
	c.bytes += k.reply.len() - old.reply.len()
	c.touched = o.progress.pos

	if window := uint64(o.config.Window); id.Seq > c.horizon+window {
		o.forgetUpTo(id.Client, &c, id.Seq-window)
	}

	c.highest = max(c.highest, id.Seq)
	if o.progress.format >= formatV3 {
		o.dropReplies(id, k.reply.len(), &c)
	} else { // as the builds do that know no owners
		for c.bytes > o.config.KeptBytes && c.horizon+1 < c.highest {
			o.forgetUpTo(id.Client, &c, c.horizon+1)
		}
	}

	o.clients.put(id.Client, c)
}

// dropReplies drops the replies of a client's lowest sequences until the others fit. A reply of size bytes was just kept for
// id. c.replies is where the search goes on: no lower sequence has a reply. The outcomes stay: a call that was reported as
// aborted may still run, and no part of it may commit.
func (o *outcomes) dropReplies(id ID, size int, c *client) {
	if size > 0 {
		c.replies = min(c.replies, id.Seq)
	}

	c.replies = max(c.replies, c.lowest)
	for ; c.bytes > o.config.KeptBytes && c.replies < c.highest; c.replies++ {
		id.Seq = c.replies
		if k, ok := o.kept.get(id); ok && k.reply.len() > 0 {
			o.dropReply(id, k, c)
		}
	}
}

// dropAllReplies drops the replies of all clients. The outcomes stay.
func (o *outcomes) dropAllReplies() {
	all := o.kept.capture()
	defer o.kept.release()

	for id, k := range all.all {
		if k.reply.len() > 0 {
			c, _ := o.clients.get(id.Client)
			o.dropReply(id, k, &c)
			o.clients.put(id.Client, c)
		}
	}
}

func (o *outcomes) dropReply(id ID, k keptOutcome, c *client) {
	c.bytes -= k.reply.len()
	o.bytes -= k.reply.len()
	k.reply = keptReply{}
	k.hasReply = false
	o.kept.put(id, k)
}

// forgetUpTo raises the horizon of client n, and drops the outcomes up to there. That takes at most Config.Window steps, however
// far the horizon rises. The caller stores c.
func (o *outcomes) forgetUpTo(n uint64, c *client, to uint64) {
	if to <= c.horizon {
		return
	}

	last := min(to, c.highest)
	for ; c.records > 0 && c.lowest <= last; c.lowest++ {
		id := ID{Client: n, Seq: c.lowest}
		if k, ok := o.kept.get(id); ok {
			c.records--
			c.bytes -= k.reply.len()
			o.bytes -= outcomeCost + k.reply.len()
			o.kept.remove(id)
		}
	}

	c.horizon, c.lowest = to, max(c.lowest, to+1) // the next record may be far ahead
	c.highest = max(c.highest, to)
}

// Remembered is about how many bytes the ledger takes for clients, and for what became of their blocks.
func (l *Ledger) Remembered() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.outcomes.bytes
}
