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

// Leader.Submit sends entries to the leader of a ledger in batches. The coordinator of blocks (txn/host) uses it for commit
// records. Each ledger has a proposalQueue. Entries collect there while a request is unanswered, for the tuning GatherTime
// at most, and then leave in one OpProposeAll. An entry goes alone, by Leader.do (lead.go), if it is large, if no leader is
// known to take batches, or if its batch surely was not executed. An entry that may have been appended is never sent again.
//
// A block releases its locks before its entry has reached the leader. So the entry of the next block, which has read the
// first one's writes, may arrive earlier. Such an entry is marked Locked, and the leader holds it back for the first. The
// reply to the batch does not wait: it says LeaderHeld for that entry, with a ticket by which askHeld fetches the outcome.
//
// After a failed batch, the leader is forgotten (proposalQueue.to, Leader.last) and perhaps avoided for a moment
// (Leader.shun). The next entry goes alone, and finds the leader anew.

const (
	// MaxProposals is how many entries one request of OpProposeAll has at most.
	MaxProposals = 256
	// proposalBytes bounds those entries. They fit a message between silos whatever their MaxMessage is.
	proposalBytes = 48 << 10
)

// Proposal is an entry on its way to the leader. Its outcome arrives once.
type Proposal struct {
	Proposed
	done   chan struct{}
	result []byte
	reply  *LeaderReply // to the request that it was a part of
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

func (p *Proposal) answer(result []byte, reply *LeaderReply) {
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
	// to is the silo that led when it answered last, if it knows OpProposeAll. While it is nil, each entry travels alone.
	to atomic.Pointer[LeaderAt]
	// gathers says that waiting is not empty.
	gathers atomic.Bool

	// Guarded by senders.mu.
	waiting    []*Proposal
	bytes      int
	sent       int         // requests that are not answered; not 0 while any proposal waits
	lastBatch  int         // proposals of the last request
	flushTimer *time.Timer // sends what waits
}

// senders are the goroutines that send submitted proposals to the leaders. Stop ends them.
type senders struct {
	mu      sync.Mutex
	life    context.Context // nil before the first
	cancel  context.CancelFunc
	stopped bool
	running sync.WaitGroup
}

// Submit is Do for a request of OpPropose, and returns at once. The entry must not be changed afterwards.
//
// An entry that is alone leaves at once. Those that come while a request is unanswered travel together, in their order,
// and are answered together, but for those that the leader holds back. Requests may overtake each other; the leader puts
// Locked entries in order again.
//
// A leader is looked for during Patience, and then waited for as long. The proposal ends with wire.ErrNotExecuted if none
// has taken it. It may be submitted again then.
func (l *Leader) Submit(r *LeaderRequest) *Proposal { return l.SubmitIn(new(Proposal), r) }

// SubmitIn is [Leader.Submit] in the memory of an unused proposal. It returns p.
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

	if s.life == nil {
		s.life, s.cancel = context.WithCancel(context.Background())
	}

	q := &l.proposalQueues[ledger]
	if q.to.Load() == nil || len(p.Entry) > proposalBytes/2 {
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
	q.gathers.Store(true)

	switch {
	case q.sent == 0, tuning.Get().GatherTime == 0:
		l.flush(ledger)
	case len(q.waiting) > 1: // the first waiting proposal has set the timer
	case q.flushTimer == nil:
		q.flushTimer = time.AfterFunc(tuning.Get().GatherTime, func() { l.sendLate(ledger) })
	default:
		q.flushTimer.Reset(tuning.Get().GatherTime)
	}

	return p
}

// TakesAll says whether the leader of ledger 0 has said that it knows OpProposeAll, and with it OpForgo. It is false with
// several ledgers: OpForgo reaches only one.
func (l *Leader) TakesAll() bool { return l.Ledgers.Count == 0 && l.proposalQueues[0].to.Load() != nil }

// Gathers says whether entries for a ledger are waiting here. They leave within the tuning GatherTime.
func (l *Leader) Gathers(ledger int) bool { return l.proposalQueues[ledger].gathers.Load() }

// Stop ends all proposals, and waits for that. Later ones are not executed. Do is not affected.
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
	all := q.waiting
	if len(all) == 0 {
		return nil
	}

	if q.flushTimer != nil {
		q.flushTimer.Stop()
	}

	q.waiting = nil
	q.bytes = 0
	q.lastBatch = len(all)
	q.gathers.Store(false)
	q.sent++

	return all
}

// flush sends what waits; senders.mu is held.
func (l *Leader) flush(ledger int) {
	l.senders.running.Add(1)
	go l.send(ledger, l.proposalQueues[ledger].take())
}

// sendLate sends what has waited for the tuning GatherTime.
func (l *Leader) sendLate(ledger int) {
	l.senders.mu.Lock()
	all := l.proposalQueues[ledger].take()
	if all != nil {
		l.senders.running.Add(1)
	}
	l.senders.mu.Unlock()

	if all != nil {
		l.send(ledger, all)
	}
}

// send sends one batch. If no other request is unanswered afterwards, it goes on with the proposals that have come
// meanwhile.
func (l *Leader) send(ledger int, all []*Proposal) {
	defer l.senders.running.Done()

	actor.DeepStack()
	for q := &l.proposalQueues[ledger]; all != nil; {
		l.sendBatch(ledger, all)
		l.senders.mu.Lock()
		q.sent = q.sent - 1
		all = nil
		if q.sent == 0 {
			all = q.take()
		}
		l.senders.mu.Unlock()
	}
}

// sendBatch sends proposals in one request, and gives each its outcome. It asks again, by ticket, for the outcomes of those
// that the leader holds back.
func (l *Leader) sendBatch(ledger int, all []*Proposal) {
	began := time.Now()
	to := l.proposalQueues[ledger].to.Load()
	reply, err := l.askAll(ledger, to, all)
	for err == nil {
		all = l.answer(ledger, to, all, reply, began)
		if len(all) == 0 {
			return
		}
		reply, err = l.askHeld(ledger, *to, reply.Ticket, len(all), began)
	}

	for _, p := range all {
		if errors.Is(err, wire.ErrNotExecuted) {
			l.sendAlone(ledger, p, began)
		} else {
			p.fail(err)
		}
	}
}

// answer gives proposals their outcomes, and returns those that are held. Each that surely was not executed is tried again
// alone.
func (l *Leader) answer(ledger int, to *LeaderAt, all []*Proposal, reply *LeaderReply, began time.Time) (held []*Proposal) {
	for i, p := range all {
		o := reply.Outcomes[i]
		switch final := finalError(to.ID, o.Status, o.Detail); {
		case o.Status == LeaderOK:
			p.answer(o.Result, reply)
		case o.Status == LeaderHeld:
			held = append(held, p)
		case final != nil:
			p.fail(final)
		default:
			l.proposalQueues[ledger].to.CompareAndSwap(to, nil)
			l.sendAlone(ledger, p, began)
		}
	}

	return held
}

// askHeld returns a reply with an outcome for each of n entries that the leader has taken. The error is wire.ErrUnknown.
func (l *Leader) askHeld(ledger int, to LeaderAt, ticket uint64, n int, began time.Time) (*LeaderReply, error) {
	ctx, cancel := context.WithDeadline(l.senders.life, began.Add(2*l.answerTime()))
	defer cancel()

	reply, err := l.askWithin(ctx, to, &LeaderRequest{Op: OpProposeAll, Ledger: ledger, Ticket: ticket}, false)
	if err == nil && reply.Status == LeaderOK && len(reply.Outcomes) == n {
		return reply, nil
	}

	if err == nil {
		err = errors.New(reply.Detail)
	}

	return nil, fmt.Errorf("the ledger's leader %s has not said what became of an entry that it held back: %s: %w", to.ID, err.Error(), wire.ErrUnknown)
}

// askAll returns a reply with an outcome for each proposal. The error is wire.ErrNotExecuted or wire.ErrUnknown.
func (l *Leader) askAll(ledger int, to *LeaderAt, all []*Proposal) (*LeaderReply, error) {
	if to == nil || l.senders.life.Err() != nil {
		return nil, wire.ErrNotExecuted
	}

	r := &LeaderRequest{Op: OpProposeAll, Ledger: ledger, Proposals: make([]Proposed, len(all))}
	for i, p := range all {
		r.Proposals[i] = p.Proposed
	}

	reply, err := l.askWithin(l.senders.life, *to, r, false)
	if err == nil && reply.Status == LeaderOK && len(reply.Outcomes) == len(all) {
		return reply, nil
	}

	l.proposalQueues[ledger].to.CompareAndSwap(to, nil)
	l.last[ledger].Store(nil)
	l.shun(to.ID, false, err)

	switch {
	case errors.Is(err, wire.ErrUnknown):
		return nil, err
	case errors.Is(err, wire.ErrNotExecuted), errors.Is(err, actor.ErrNotExecuted):
		return nil, wire.ErrNotExecuted
	case err != nil: // the reply was too large, which says nothing of the entries
		return nil, fmt.Errorf("the ledger's leader %s: %s: %w", to.ID, err.Error(), wire.ErrUnknown)
	case reply.Status == LeaderOK, reply.Status == LeaderInDoubt:
		return nil, fmt.Errorf("the ledger's leader %s has answered %d of %d entries: %w", to.ID, len(reply.Outcomes), len(all), wire.ErrUnknown)
	}

	return nil, wire.ErrNotExecuted // also from a silo that has come back with an older build
}

// sendAlone looks for a leader that takes one proposal. The caller is a sender, or holds senders.mu.
func (l *Leader) sendAlone(ledger int, p *Proposal, began time.Time) {
	l.senders.running.Go(func() {
		actor.DeepStack()
		r := &LeaderRequest{Op: OpPropose, Entry: p.Entry, Locked: p.Locked, Ledger: ledger}
		reply, by, err := l.do(l.senders.life, r, began.Add(l.answerTime()))
		if err != nil {
			p.fail(err)
			return
		}

		if by != nil && reply.TakesAll {
			l.proposalQueues[ledger].to.Store(by)
		}

		p.answer(reply.Result, reply)
	})
}
