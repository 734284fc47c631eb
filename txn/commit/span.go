package commit

import (
	"context"
	"maps"
	"slices"
)

// spans is what a ledger knows of blocks that span several. The zero value is empty.
type spans struct {
	prepared map[Attempt]*prepared
	holds    map[StateKey]hold
	decided  map[Attempt]decided // committed here, with the participants that may still ask
	tallies  map[int]Tally       // by the other ledger, without Decided and Prepared
}

// prepared is a vote to commit. Its Prepare never changes.
type prepared struct {
	Prepare
	finished chan struct{} // closed when it holds nothing any more
}

// decided is a commit that is not settled.
type decided struct {
	sum          Sum
	participants []int
	counted      bool
}

// commits says whether a home has decided to commit what a prepare is a share of.
func commits(home map[Attempt]decided, a Attempt, sum Sum) bool {
	d, ok := home[a]
	return ok && d.sum == sum
}

// hold is who keeps a state as it is: one writer, or readers.
type hold struct {
	writer *prepared
	reads  int // of all, the writer too
}

func (s *spans) hold(c Prepare) {
	if s.prepared == nil {
		s.prepared, s.holds = map[Attempt]*prepared{}, map[StateKey]hold{}
	}
	p := &prepared{Prepare: c, finished: make(chan struct{})}
	s.prepared[c.Share.Attempt] = p
	for _, r := range c.Share.Reads {
		s.holds[r.Key] = hold{reads: s.holds[r.Key].reads + 1}
	}
	for _, w := range c.Share.Writes {
		s.holds[w.Key] = hold{writer: p, reads: 1}
	}
}

func (s *spans) release(p *prepared) {
	for _, r := range p.Share.Reads {
		if n := s.holds[r.Key].reads; n > 1 {
			s.holds[r.Key] = hold{reads: n - 1}
		} else {
			delete(s.holds, r.Key)
		}
	}
	delete(s.prepared, p.Share.Attempt)
	close(p.finished)
}

func (s *spans) decide(c Conclude) {
	if s.decided == nil {
		s.decided = map[Attempt]decided{}
	}
	s.decided[c.Share.Attempt] = decided{c.Sum, c.Participants, c.Counted}
}

// obstacles says what prepares mean for a decision. It waits for one that it comes after: that holds a read of what it
// writes, or that writes what it has read in a version which is not committed yet. If it has read the version that a prepare
// replaces, it loses, unless it holds nothing in other ledgers: two blocks could wait for each other.
func (l *Ledger) obstacles(d Decision, alone bool) (wait bool, lost []Read) {
	if len(l.spans.holds) == 0 {
		return false, nil
	}
	for _, r := range d.Reads {
		if l.spans.holds[r.Key].writer == nil {
			continue
		}
		if current, _ := l.state(r.Key); !alone && current.version == r.Version {
			lost = append(lost, r)
		}
		wait = true
	}
	return wait || !(alone && l.faults.freeReads.On()) && slices.ContainsFunc(d.Writes, func(w Write) bool { return l.spans.holds[w.Key].reads > 0 }), lost
}

// applySpan applies the commands that only clusters with several ledgers have.
func (l *Ledger) applySpan(c Command) Result {
	switch c := c.(type) {
	case Prepare:
		return l.prepare(c)
	case Conclude:
		return l.conclude(c)
	case Finish:
		return l.finish(c)
	case Abort:
		return l.abort(c)
	case Peek:
		return l.peek(c)
	case Settled:
		delete(l.spans.decided, c.Attempt)
		return Result{Code: Done}
	}
	return invalid("unknown command")
}

func (l *Ledger) prepare(c Prepare) Result {
	d := c.Share
	if l.config.Number == 0 || c.Home == l.config.Number {
		return invalid("this ledger is no participant")
	}
	if p := l.spans.prepared[d.Attempt]; p != nil && p.Sum != c.Sum {
		return invalid("another block is prepared under the name of this one")
	} else if p == nil {
		if r, ok := l.examine(d, false); !ok {
			return r
		}
		l.spans.hold(Prepare{Share: Decision{Attempt: d.Attempt, Reads: d.Reads, Writes: l.values(d.Writes)}, Home: c.Home, Sum: c.Sum})
		l.addStep(nil)
		l.stageStep(StagePrepared, c.Sum)
	}
	return Result{Code: Done, Attempt: d.Attempt}
}

func (l *Ledger) conclude(c Conclude) Result {
	a := c.Share.Attempt
	if _, ok := l.spans.decided[a]; ok {
		r := l.abort(Abort{Attempt: a, Sum: c.Sum})
		r.Code = AlreadyCommitted
		return r
	}
	r := l.decide(c.Share, false)
	if r.Decided = r.Code == Committed; r.Decided && !l.faults.forgetDecisions.On() {
		l.spans.decide(c)
		l.stageStep(StageConcluded, c.Sum)
		l.format = max(l.format, formatV5)
		if r.Counted = c.Counted; c.Counted {
			for _, participant := range c.Participants {
				l.count(participant, 1, 0)
			}
		}
	}
	return r
}

func (l *Ledger) finish(c Finish) Result {
	if p := l.spans.prepared[c.Attempt]; p != nil && p.Sum == c.Sum {
		l.spans.release(p)
		if c.Commit {
			l.write(c.Attempt, p.Share.Writes)
			l.stageStep(StageFinished, c.Sum)
		}
		if c.Commit && c.Counted {
			l.count(p.Home, 0, 1)
		}
	}
	// No Prepare of this name is taken from now on. A late one would hold states until it is recovered, and that of another
	// block would give a version two values.
	l.abort(Abort{Attempt: c.Attempt, Bare: true})
	return Result{Code: Done}
}

func (l *Ledger) abort(c Abort) Result {
	id := c.Attempt.ID
	l.admit(id.Client)
	r := l.peek(Peek{ID: id, Parts: c.Parts})
	if _, ok := l.spans.decided[c.Attempt]; ok && r.Code != Committed {
		r = Result{Code: Committed, Attempt: c.Attempt}
	}
	if c.Bare {
		r.Reply, r.HasReply = nil, false
	}
	if r.Code != Done {
		r.Decided = commits(l.spans.decided, c.Attempt, c.Sum)
		r.Counted = r.Decided && l.spans.decided[c.Attempt].counted
		return r
	}
	k, _ := l.kept.get(id)
	n := max(k.n, c.Attempt.N)
	if !l.faults.answerUnlogged.On() {
		l.keep(id, kept{n: n})
	}
	return Result{Code: Aborted, Attempt: Attempt{ID: id, N: n}}
}

func (l *Ledger) peek(q Peek) Result {
	if q.ID.Seq == 0 || q.ID.Seq > maxSeq {
		return invalid("no such sequence")
	}
	c, known := l.clients.get(q.ID.Client)
	if !known && !l.isNew(q.ID.Client) || q.ID.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: Attempt{ID: q.ID}}
	}
	if k, _ := l.kept.get(q.ID); k.committed || k.part && q.Parts {
		return Result{Code: Committed, Attempt: Attempt{ID: q.ID, N: k.n}, Reply: k.answer(), HasReply: k.hasReply}
	}
	return Result{Code: Done, After: c.highest}
}

// Await returns when the prepares have finished that write one of the states now. Their home may have committed them: so call
// it before [Ledger.Load]. The error is the cause of ctx.
func (l *Ledger) Await(ctx context.Context, keys ...StateKey) error {
	for _, k := range keys {
		l.mu.RLock()
		p := l.spans.holds[k].writer
		l.mu.RUnlock()
		if p == nil {
			continue
		}
		select {
		case <-p.finished:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// AwaitState is Await for one state of all grains.
func (l *Ledger) AwaitState(ctx context.Context, state uint32) error {
	var keys []StateKey
	l.mu.RLock()
	for k := range l.spans.holds {
		if k.State == state {
			keys = append(keys, k)
		}
	}
	l.mu.RUnlock()
	return l.Await(ctx, keys...)
}

// AwaitReads is Await before [Ledger.Validate], which calls a state stale while a prepare writes it.
func (l *Ledger) AwaitReads(ctx context.Context, reads []Read) error {
	if l.config.Number == 0 {
		return nil
	}
	for _, r := range reads {
		if err := l.Await(ctx, r.Key); err != nil {
			return err
		}
	}
	return nil
}

// doubted adds to stale those of reads that a prepare writes.
func (l *Ledger) doubted(stale, reads []Read) []Read {
	if len(l.spans.holds) == 0 || l.faults.seePastPrepares.On() {
		return stale
	}
	for _, r := range reads {
		if current, _ := l.state(r.Key); l.spans.holds[r.Key].writer != nil && current.version == r.Version {
			stale = append(stale, r)
		}
	}
	slices.SortFunc(stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return stale
}

// Pending counts the prepares that wait for their outcome, and the commits that are not settled.
func (l *Ledger) Pending() (prepares, decisions int) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.spans.prepared), len(l.spans.decided)
}

// capturedSpans are spans as they were at one time.
type capturedSpans struct {
	prepared map[Attempt]*prepared
	decided  map[Attempt]decided
	tallies  map[int]Tally
}

func (s *spans) capture() capturedSpans {
	return capturedSpans{maps.Clone(s.prepared), maps.Clone(s.decided), maps.Clone(s.tallies)}
}

func sortedAttempts[V any](m map[Attempt]V) []Attempt {
	return slices.SortedFunc(maps.Keys(m), Attempt.Compare)
}

func (s capturedSpans) write(e *recordWriter) {
	for _, a := range sortedAttempts(s.prepared) {
		e.record(recPrepared, s.prepared[a].body)
	}
	for _, a := range sortedAttempts(s.decided) {
		d := s.decided[a]
		e.record(recDecided, Conclude{Share: Decision{Attempt: a}, Participants: d.participants, Sum: d.sum, Counted: d.counted}.body)
	}
	for _, other := range slices.Sorted(maps.Keys(s.tallies)) {
		e.record(recTally, s.tallies[other].body)
	}
}

func (l *Ledger) readPrepared(b []byte) error {
	c, err := decodeSpanCommand(tagPrepare, b, formatV6)
	if err != nil {
		return err
	}
	p := c.(Prepare)
	if wait, _ := l.obstacles(p.Share, true); wait || p.Share.check() != "" || l.spans.prepared[p.Share.Attempt] != nil {
		return errMalformed
	}
	l.spans.hold(p)
	return nil
}

func (l *Ledger) readDecided(b []byte) error {
	c, err := decodeSpanCommand(tagConclude, b, max(l.format, formatV5))
	if err == nil {
		l.spans.decide(c.(Conclude))
	}
	return err
}

// replace takes over what a snapshot had. Who waits for a prepare that it has too goes on waiting.
func (s *spans) replace(by spans) {
	for a, p := range s.prepared {
		if same := by.prepared[a]; same != nil {
			same.finished = p.finished
		} else {
			close(p.finished)
		}
	}
	*s = by
}
