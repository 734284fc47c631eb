package link

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Leader.Submit sends entries to the leader of a ledger in batches. The transaction coordinator (txn/host) uses it for commit
// records. Each ledger has a proposalQueue. Entries accumulate there while a request is unanswered, for at most the tuning
// parameter GatherTime, and are then sent in one OpProposeAll. An entry is sent individually, by Leader.do (leader_client.go), if it is
// large, if no leader is known to accept batches, or if its batch certainly was not executed. An entry that may have been
// appended is never sent again.
//
// A transaction releases its locks before its entry has reached the leader. So the entry of the next transaction, which has read
// the first one's writes, may arrive earlier. Such an entry is marked Locked, and the leader holds it back until the first entry
// arrives. The reply to the batch does not wait: it has the status LeaderHeld for that entry, and a ticket with which askHeld
// fetches the outcome.
//
// After a failed batch, the leader is forgotten (proposalQueue.leader, Leader.last) and may be avoided briefly
// (Leader.updateAvoided). The next entry is sent individually, and finds the leader again.

const (
	// MaxProposals is how many entries one request of OpProposeAll has at most.
	MaxProposals = 256
	// proposalBytes limits the total size of those entries. They fit a message between silos whatever their MaxMessage is.
	proposalBytes = 48 << 10
)

// Proposal is an entry on its way to the leader. Its outcome arrives once.
type Proposal struct {
	Proposed
	done   chan struct{}
	result []byte
	reply  *LeaderReply // the reply to the request that carried the entry
	err    error
}

// Done is closed when the outcome is known.
func (p *Proposal) Done() <-chan struct{} { return p.done }

// Result waits for the outcome, and returns it as [Leader.Do] does.
func (p *Proposal) Result() (*LeaderReply, error) {
	<-p.done
	if p.err != nil {
		return nil, p.err
	}
	return &LeaderReply{Status: LeaderOK, Result: p.result, Applied: p.reply.Applied, Now: p.reply.Now}, nil
}

func (p *Proposal) succeed(result []byte, reply *LeaderReply) {
	p.result = result
	p.reply = reply
	close(p.done)
}

func (p *Proposal) fail(err error) {
	p.err = err
	close(p.done)
}

// proposalQueue collects the proposals for one ledger.
type proposalQueue struct {
	// leader is the silo that was the leader when it last answered, if it supports OpProposeAll. While it is nil, each entry is
	// sent individually.
	leader atomic.Pointer[LeaderAt]
	// hasWaiting reports whether waiting is not empty.
	hasWaiting atomic.Bool

	// Guarded by senders.mu.
	waiting    []*Proposal
	bytes      int
	inFlight   int         // the number of unanswered requests; not 0 while any proposal waits
	lastBatch  int         // the number of proposals in the last request
	flushTimer *time.Timer // sends the waiting proposals
}

// senders are the goroutines that send submitted proposals to the leaders. Stop ends them.
type senders struct {
	mu          sync.Mutex
	lifetimeCtx context.Context // nil before the first proposal
	cancel      context.CancelFunc
	stopped     bool
	running     sync.WaitGroup
}

// Submit is like Do for an OpPropose request, but returns immediately. The entry must not be changed afterwards.
//
// An entry is sent immediately if no request is unanswered. Entries that arrive while a request is unanswered are sent together,
// in order, and are answered together, except for those that the leader holds back. Requests may overtake each other, and the
// leader restores the order of Locked entries.
//
// Submit searches for a leader for up to Patience, and then waits up to Patience for its answer. The proposal ends with
// wire.ErrNotExecuted if no leader has accepted it. It may then be submitted again.
func (l *Leader) Submit(r *LeaderRequest) *Proposal { return l.SubmitIn(new(Proposal), r) }

// SubmitIn is like [Leader.Submit], but reuses the memory of an unused proposal. It returns p.
func (l *Leader) SubmitIn(p *Proposal, r *LeaderRequest) *Proposal {
	*p = Proposal{Proposed: Proposed{Entry: r.Entry, Locked: r.Locked, Slack: r.Slack}, done: make(chan struct{})}
	ledger := r.Ledger
	s := &l.senders

	if r.Op != OpPropose || ledger < 0 || ledger > l.Ledgers.Count {
		p.fail(fmt.Errorf("operation %d cannot be submitted to ledger %d of a cluster with %v: %w", r.Op, ledger, l.Ledgers, wire.ErrDenied))
		return p
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.stopped {
		p.fail(fmt.Errorf("this node has stopped: %w", wire.ErrNotExecuted))
		return p
	}

	if s.lifetimeCtx == nil {
		s.lifetimeCtx, s.cancel = context.WithCancel(context.Background())
	}

	q := &l.proposalQueues[ledger]
	if q.leader.Load() == nil || len(p.Entry) > proposalBytes/2 {
		l.sendAlone(ledger, p, time.Now())
		return p
	}

	if len(q.waiting) == MaxProposals || q.bytes+len(p.Entry) > proposalBytes {
		l.flush(ledger)
	}
	if q.waiting == nil {
		// The next batch is likely to be about as large as the last.
		q.waiting = make([]*Proposal, 0, q.lastBatch+q.lastBatch/2+1)
	}

	q.waiting, q.bytes = append(q.waiting, p), q.bytes+len(p.Entry)
	q.hasWaiting.Store(true)

	switch {
	case q.inFlight == 0, tuning.Get().GatherTime == 0:
		l.flush(ledger)
	case len(q.waiting) > 1: // the first waiting proposal has set the timer
	case q.flushTimer == nil:
		q.flushTimer = time.AfterFunc(tuning.Get().GatherTime, func() { l.flushOnTimer(ledger) })
	default:
		q.flushTimer.Reset(tuning.Get().GatherTime)
	}

	return p
}

// TakesAll reports whether the leader of ledger 0 has reported that it supports OpProposeAll, and with it OpForgo. It is false
// with several ledgers: OpForgo reaches only one.
func (l *Leader) TakesAll() bool {
	return l.Ledgers.Count == 0 && l.proposalQueues[0].leader.Load() != nil
}

// Gathers reports whether entries for a ledger are waiting here. They are sent within the tuning parameter GatherTime.
func (l *Leader) Gathers(ledger int) bool { return l.proposalQueues[ledger].hasWaiting.Load() }

// Stop ends all proposals, and waits until they have ended. Later proposals are not executed. Do is not affected.
func (l *Leader) Stop() {
	s := &l.senders
	s.mu.Lock()
	s.stopped = true
	if s.cancel != nil {
		s.cancel()
	}
	s.mu.Unlock()

	s.running.Wait()
}

// take removes and returns the waiting proposals, and counts them as one unanswered request. senders.mu is held.
func (q *proposalQueue) take() []*Proposal {
	batch := q.waiting
	if len(batch) == 0 {
		return nil
	}

	if q.flushTimer != nil {
		q.flushTimer.Stop()
	}

	q.waiting = nil
	q.bytes = 0
	q.lastBatch = len(batch)
	q.hasWaiting.Store(false)
	q.inFlight++

	return batch
}

// flush sends the waiting proposals. senders.mu is held.
func (l *Leader) flush(ledger int) {
	l.senders.running.Add(1)
	go l.send(ledger, l.proposalQueues[ledger].take())
}

// flushOnTimer sends the proposals that have waited for the tuning parameter GatherTime.
func (l *Leader) flushOnTimer(ledger int) {
	l.senders.mu.Lock()
	batch := l.proposalQueues[ledger].take()
	if batch != nil {
		l.senders.running.Add(1)
	}
	l.senders.mu.Unlock()

	if batch != nil {
		l.send(ledger, batch)
	}
}

// send sends one batch. If no other request is unanswered afterwards, it continues with the proposals that have arrived
// meanwhile.
func (l *Leader) send(ledger int, batch []*Proposal) {
	defer l.senders.running.Done()

	actor.DeepStack() // grows the stack in advance
	for q := &l.proposalQueues[ledger]; batch != nil; {
		l.sendBatch(ledger, batch)
		l.senders.mu.Lock()
		q.inFlight = q.inFlight - 1
		batch = nil
		if q.inFlight == 0 {
			batch = q.take()
		}
		l.senders.mu.Unlock()
	}
}

// sendBatch sends proposals in one request, and gives each its outcome. It asks again, by ticket, for the outcomes of those
// that the leader holds back.
func (l *Leader) sendBatch(ledger int, batch []*Proposal) {
	start := time.Now()
	leader := l.proposalQueues[ledger].leader.Load()
	reply, err := l.askBatch(ledger, leader, batch)
	for err == nil {
		batch = l.deliverOutcomes(ledger, leader, batch, reply, start)
		if len(batch) == 0 {
			return
		}
		reply, err = l.askHeld(ledger, *leader, reply.Ticket, len(batch), start)
	}

	for _, p := range batch {
		if errors.Is(err, wire.ErrNotExecuted) {
			l.sendAlone(ledger, p, start)
		} else {
			p.fail(err)
		}
	}
}

// deliverOutcomes gives proposals their outcomes, and returns those that the leader holds back. Each proposal that certainly was
// not executed is retried individually.
func (l *Leader) deliverOutcomes(ledger int, leader *LeaderAt, batch []*Proposal, reply *LeaderReply, start time.Time) (held []*Proposal) {
	for i, p := range batch {
		o := reply.Outcomes[i]
		switch final := finalError(leader.ID, o.Status, o.Detail); {
		case o.Status == LeaderOK:
			p.succeed(o.Result, reply)
		case o.Status == LeaderHeld:
			held = append(held, p)
		case final != nil:
			p.fail(final)
		default:
			l.proposalQueues[ledger].leader.CompareAndSwap(leader, nil)
			l.sendAlone(ledger, p, start)
		}
	}

	return held
}

// askHeld returns a reply with an outcome for each of n entries that the leader has accepted. The error is wire.ErrUnknown.
func (l *Leader) askHeld(ledger int, leader LeaderAt, ticket uint64, n int, start time.Time) (*LeaderReply, error) {
	ctx, cancel := context.WithDeadline(l.senders.lifetimeCtx, start.Add(2*l.answerTimeout()))
	defer cancel()

	reply, err := l.askWithTimeout(ctx, leader, &LeaderRequest{Op: OpProposeAll, Ledger: ledger, Ticket: ticket}, false)
	if err == nil && reply.Status == LeaderOK && len(reply.Outcomes) == n {
		return reply, nil
	}

	if err == nil {
		err = errors.New(reply.Detail)
	}

	return nil, fmt.Errorf("the ledger's leader %s has not reported the outcome of an entry that it held back: %s: %w", leader.ID, err.Error(), wire.ErrUnknown)
}

// askBatch returns a reply with an outcome for each proposal. The error is wire.ErrNotExecuted or wire.ErrUnknown.
func (l *Leader) askBatch(ledger int, leader *LeaderAt, batch []*Proposal) (*LeaderReply, error) {
	if leader == nil || l.senders.lifetimeCtx.Err() != nil {
		return nil, wire.ErrNotExecuted
	}

	r := &LeaderRequest{Op: OpProposeAll, Ledger: ledger, Proposals: make([]Proposed, len(batch))}
	for i, p := range batch {
		r.Proposals[i] = p.Proposed
	}

	reply, err := l.askWithTimeout(l.senders.lifetimeCtx, *leader, r, false)
	if err == nil && reply.Status == LeaderOK && len(reply.Outcomes) == len(batch) {
		return reply, nil
	}

	l.proposalQueues[ledger].leader.CompareAndSwap(leader, nil)
	l.last[ledger].Store(nil)
	l.updateAvoided(leader.ID, false, err)

	switch {
	case errors.Is(err, wire.ErrUnknown):
		return nil, err
	case errors.Is(err, wire.ErrNotExecuted), errors.Is(err, actor.ErrNotExecuted):
		return nil, wire.ErrNotExecuted
	case err != nil: // the reply was too large, which says nothing about the entries
		return nil, fmt.Errorf("the ledger's leader %s: %s: %w", leader.ID, err.Error(), wire.ErrUnknown)
	case reply.Status == LeaderOK, reply.Status == LeaderInDoubt:
		return nil, fmt.Errorf("the ledger's leader %s has answered %d of %d entries: %w", leader.ID, len(reply.Outcomes), len(batch), wire.ErrUnknown)
	}

	return nil, wire.ErrNotExecuted // also from a silo that has come back with an older build
}

// sendAlone looks for a leader that accepts a single proposal. The caller is a sender, or holds senders.mu.
func (l *Leader) sendAlone(ledger int, p *Proposal, start time.Time) {
	l.senders.running.Go(func() {
		actor.DeepStack()
		r := &LeaderRequest{Op: OpPropose, Entry: p.Entry, Locked: p.Locked, Ledger: ledger}
		reply, responder, err := l.do(l.senders.lifetimeCtx, r, start.Add(l.answerTimeout()))
		if err != nil {
			p.fail(err)
			return
		}

		if responder != nil && reply.TakesAll {
			l.proposalQueues[ledger].leader.Store(responder)
		}

		p.succeed(reply.Result, reply)
	})
}
