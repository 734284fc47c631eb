package host

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A transaction with a plan names the grains that it will call. Before its function runs, its attempt gets a position in the plan
// queue of each grain, ordered by its timestamp. Its calls wait until they are first in their queues. So planned transactions
// reach all grains in the same order, and do not wound (abort) each other. [commit.Lines] has the rules. Plans only avoid aborts: the
// ledger validates a planned transaction like any other.
//
// A commit.Place is the position of one attempt in one queue. A step is a grain of the plan, with the number of calls that it
// will get. An attempt is late if a younger attempt has already proceeded at one of its grains. It then gets no position on that
// silo, and must enter again with a timestamp later than PlanReply.After. An attempt leaves a queue when its last planned call
// there returns. It leaves all queues when its coordinator's notice arrives, or when it delays other attempts for too long
// (tick).

// Planner is a turn in which a transaction with a plan begins.
type Planner interface {
	// Away yields the turn, unless it is yielded already. Back returns when the turn has been reacquired, and its error ends
	// the transaction. next is the attempt that is about to begin, if any.
	Away()
	Back(ctx context.Context, next commit.Holder) error
	// PassOwn is called before each call of the attempt. If it can release the lock of the turn's own grain early, it does so,
	// and then yields the turn like Away.
	PassOwn(branch *link.Branch, target wire.ID)
	// Enter requests positions in the plan queues of the turn's grain and of the planned grains. Even after an error, the
	// participants that it returns must be told how the attempt ends.
	Enter(ctx context.Context, holder commit.Holder) ([]commit.Participant, link.PlanReply, error)
	// Await returns when the attempt is first in the plan queue of the turn's grain, or ctx has ended.
	Await(ctx context.Context, a commit.Attempt)
}

// planQueues has the plan queues of this silo's grains. It wraps commit.Lines with a lock, and with the waiting calls. Its lock
// is taken after the lock of a scheduler.
type planQueues struct {
	mu      sync.Mutex
	state   commit.Lines
	waiting map[commit.Place]chan struct{}
}

// wake resumes the calls that have become first in their queues. mu is held.
func (l *planQueues) wake(places []commit.Place) {
	for _, p := range places {
		close(l.waiting[p])
		delete(l.waiting, p)
	}
}

func (l *planQueues) enter(r link.PlanRequest) link.PlanReply {
	l.mu.Lock()
	defer l.mu.Unlock()
	ok, after, ready := l.state.Enter(r.By, r.Steps)
	l.wake(ready)
	return link.PlanReply{Late: !ok, After: after}
}

// await returns when an attempt may call a grain, because it is first in that grain's queue, or when ctx ends.
func (l *planQueues) await(ctx context.Context, place commit.Place) {
	l.mu.Lock()
	if l.state.Go(place) { // the call may run now
		l.mu.Unlock()
		return
	}

	ready := l.waiting[place]
	if ready == nil {
		if l.waiting == nil {
			l.waiting = map[commit.Place]chan struct{}{}
		}
		ready = make(chan struct{})
		l.waiting[place] = ready
	}
	l.mu.Unlock()

	select {
	case <-ready:
	case <-ctx.Done():
	}
}

func (l *planQueues) has(place commit.Place) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Has(place)
}

func (l *planQueues) returned(place commit.Place) (last bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, ready := l.state.Returned(place)
	l.wake(ready)
	return last
}

func (l *planQueues) leave(a commit.Attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wake(l.state.Leave(a))
}

func (l *planQueues) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wake(l.state.Tick())
}

// ServePlan is the handler of link.ServicePlans, which only silos may use. coordinator is the address of the requesting silo.
func (h *Host) ServePlan(coordinator string, payload []byte) ([]byte, error) {
	r, err := link.DecodePlanRequest(payload)
	if err != nil {
		return nil, fmt.Errorf("a plan: %w", err)
	}
	return h.enterPlanQueues(coordinator, r).Append(nil), nil
}

// enterPlanQueues puts an attempt into the plan queues of its grains on this silo, unless the attempt is over.
func (h *Host) enterPlanQueues(coordinator string, r link.PlanRequest) link.PlanReply {
	reply := h.planQueues.enter(r)

	// From now on the attempt's notice removes it from the queues. If the attempt is over already, no notice will arrive.
	if !h.attempts.addPlanned(r.By.Attempt, coordinator) {
		h.planQueues.leave(r.By.Attempt)
	}

	return reply
}

// planner implements Planner.
type planner struct {
	*turn
	plan       []wire.ID
	mu         sync.Mutex // guards hasYielded, because the transaction's function may make calls on several goroutines
	hasYielded bool       // the turn is yielded
}

// Planner implements Opener.
func (t *turn) Planner(plan []wire.ID) Planner {
	if t.isHook() || t.activation.isWorker() { // no call may run concurrently with a hook, and stateless workers have no state to wait for
		return nil
	}
	return &planner{turn: t, plan: plan}
}

func (p *planner) Away() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.yieldTurn()
}

func (p *planner) yieldTurn() {
	if !p.hasYielded {
		p.activation.scheduler.unpin(p.turn)
		p.hasYielded = p.activation.scheduler.yieldForOneCall(p.turn)
	}
}

func (p *planner) PassOwn(branch *link.Branch, target wire.ID) {
	if !slices.Contains(p.plan, target) || slices.Contains(p.plan, p.activation.id()) {
		return // the plan is wrong, or it includes another call of the transaction's own grain
	}
	if !p.mu.TryLock() { // another call is doing this, or the attempt is over
		return
	}
	defer p.mu.Unlock()

	if !p.hasYielded && p.activation.releaseOwnEarly(p.turn, branch) {
		p.yieldTurn()
	}
}

func (p *planner) Back(ctx context.Context, next commit.Holder) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	a := p.activation
	if p.hasYielded {
		a.scheduler.reacquire(p.turn, next)
	}

	p.hasYielded = false
	if err := a.pin(ctx, p.turn); err != nil {
		return err
	}

	return a.mayContinue(ctx)
}

func (p *planner) Await(ctx context.Context, a commit.Attempt) {
	p.activation.host.planQueues.await(ctx, commit.Place{Attempt: a, Grain: p.activation.id()})
}

// planPart holds the steps of a plan whose grains are at one silo.
type planPart struct {
	member view.Member
	steps  []commit.Step
	reply  link.PlanReply
	err    error
}

// Enter implements Planner. It enters the plan queues on this silo first, and then those of the other silos in parallel.
// participants names one grain of each other silo, through which that silo learns how the attempt ends. reply.Late is set if the
// attempt is late on any silo.
func (p *planner) Enter(ctx context.Context, holder commit.Holder) (participants []commit.Participant, reply link.PlanReply, err error) {
	p.activation.scheduler.lock()
	p.activation.scheduler.noteTransaction(holder) // it will wait for the older transactions in the queue, so a move must admit them
	p.activation.scheduler.unlock()
	h := p.activation.host
	parts := h.splitPlan(p.activation.id(), p.plan)
	reply = h.enterPlanQueues(h.Addr, link.PlanRequest{By: holder, Steps: parts[0].steps})
	if reply.Late || len(parts) == 1 {
		return nil, reply, nil // the coordinator's silo always learns how the attempt ends
	}

	others := parts[1:]
	ctx, cancel := context.WithTimeout(ctx, tuning.Get().EnterTime)
	defer cancel()

	enterAt := func(s *planPart) {
		var b []byte
		request := link.PlanRequest{By: holder, Steps: s.steps}.Append(make([]byte, 0, 128))
		b, s.err = h.Router.Peers.With(link.ServicePlans).Request(ctx, s.member.ID, request)
		if s.err == nil {
			s.reply, s.err = link.DecodePlanReply(b)
		}
	}

	var requests sync.WaitGroup
	for i := 1; i < len(others); i++ {
		requests.Go(func() {
			actor.DeepStack() // grows the goroutine's stack in advance
			enterAt(&others[i])
		})
	}

	enterAt(&others[0])
	requests.Wait()

	for _, s := range others {
		participants = append(participants, commit.Participant{Node: s.member.Addr, Grain: s.steps[0].Grain})
		reply = link.PlanReply{Late: reply.Late || s.reply.Late, After: max(reply.After, s.reply.After)}
		if s.err != nil {
			err = s.err
		}
	}

	return participants, reply, err
}

// splitPlan divides a plan among silos. The first part is this silo's, and has the grain that begins the transaction.
func (h *Host) splitPlan(initiator wire.ID, plan []wire.ID) []planPart {
	table := h.ownership.newestMembership()
	parts := append(make([]planPart, 0, 3), planPart{steps: []commit.Step{{Grain: initiator, Calls: 1}}})
	parts[0].member.ID = h.Self

	for _, grain := range plan {
		member, ok := table.OwnerOfSlot(grain.Kind(), h.Slot(grain))
		if !ok || grain == initiator {
			continue
		}

		i := slices.IndexFunc(parts, func(s planPart) bool { return s.member.ID == member.ID })
		if i < 0 {
			i = len(parts)
			parts = append(parts, planPart{member: member})
		}

		s := &parts[i]
		if step := slices.IndexFunc(s.steps, func(s commit.Step) bool { return s.Grain == grain }); step >= 0 {
			s.steps[step].Calls++
		} else {
			s.steps = append(s.steps, commit.Step{Grain: grain, Calls: 1})
		}
	}

	return parts
}
