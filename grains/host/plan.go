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

// A block with a plan names the grains that it will call. Before its function runs, its attempt gets a position in the
// line of each, by its timestamp. Its calls wait until they are the first in their lines. So planned blocks reach all
// grains in one order, and do not wound each other. [commit.Lines] has the rules. Plans only save aborts: the ledger
// validates a planned block like any other.
//
// A commit.Place is the position of one attempt in one line. A step is a grain of the plan, with the number of calls that
// it will get. An attempt is late if a younger one has already gone ahead at one of its grains. It then gets no position on
// that silo, and must enter again with a time later than PlanReply.After. An attempt leaves a line when its last planned
// call there returns. It leaves all lines with its coordinator's notice, or when it holds others up for too long (tick).

// Planner is a turn in which a block with a plan is begun.
type Planner interface {
	// Away gives the turn up, unless it is given up already. Back returns when the turn has come back, and its error ends
	// the block. Next is the attempt that is about to begin, if any.
	Away()
	Back(ctx context.Context, next commit.Holder) error
	// PassOwn comes before each call of the attempt. If it can release the lock of the turn's grain early, it does so, and
	// then Away.
	PassOwn(in *link.Branch, to wire.ID)
	// Enter asks for positions in the lines of the turn's grain and of the planned ones. Whatever it returns, the grains that it names
	// must hear how the attempt ends.
	Enter(ctx context.Context, by commit.Holder) ([]commit.Participant, link.PlanReply, error)
	// Await returns when the attempt is the first at the turn's grain, or ctx has ended.
	Await(ctx context.Context, a commit.Attempt)
}

// lines is commit.Lines with a lock, and with the calls that wait. Its lock is taken after that of a gate.
type lines struct {
	mu      sync.Mutex
	all     commit.Lines
	waiting map[commit.Place]chan struct{}
}

// wake lets the calls go on that have become the first in their lines. mu is held.
func (l *lines) wake(places []commit.Place) {
	for _, p := range places {
		close(l.waiting[p])
		delete(l.waiting, p)
	}
}

func (l *lines) enter(r link.PlanRequest) link.PlanReply {
	l.mu.Lock()
	defer l.mu.Unlock()
	ok, after, out := l.all.Enter(r.By, r.Steps)
	l.wake(out)
	return link.PlanReply{Late: !ok, After: after}
}

// await returns when an attempt may call a grain, because it is the first in that grain's line, or when ctx ends.
func (l *lines) await(ctx context.Context, at commit.Place) {
	l.mu.Lock()
	if l.all.Go(at) {
		l.mu.Unlock()
		return
	}

	first := l.waiting[at]
	if first == nil {
		if l.waiting == nil {
			l.waiting = map[commit.Place]chan struct{}{}
		}
		first = make(chan struct{})
		l.waiting[at] = first
	}
	l.mu.Unlock()

	select {
	case <-first:
	case <-ctx.Done():
	}
}

func (l *lines) has(at commit.Place) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Has(at)
}

func (l *lines) returned(at commit.Place) (last bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, out := l.all.Returned(at)
	l.wake(out)
	return last
}

func (l *lines) leave(a commit.Attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wake(l.all.Leave(a))
}

func (l *lines) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wake(l.all.Tick())
}

// ServePlan is the handler of link.ServicePlans, which is for silos alone. Coordinator is the address of who asks.
func (h *Host) ServePlan(coordinator string, payload []byte) ([]byte, error) {
	r, err := link.DecodePlanRequest(payload)
	if err != nil {
		return nil, fmt.Errorf("a plan: %w", err)
	}
	return h.enterLines(coordinator, r).Append(nil), nil
}

// enterLines puts an attempt into the lines of its grains on this silo, unless it is over.
func (h *Host) enterLines(coordinator string, r link.PlanRequest) link.PlanReply {
	reply := h.lines.enter(r)

	// From now on the attempt's notice takes it out of the lines. If it is over already, none will come.
	if !h.attempts.addPlanned(r.By.Attempt, coordinator) {
		h.lines.leave(r.By.Attempt)
	}

	return reply
}

// planner implements Planner.
type planner struct {
	*turn
	plan []wire.ID
	mu   sync.Mutex // of gave: the block's function may make calls on several goroutines
	gave bool       // the turn is given up
}

// Planner implements Opener.
func (t *turn) Planner(plan []wire.ID) Planner {
	if t.isHook() || t.activation.isWorker() { // no call may run beside a hook, and workers have no state to wait for
		return nil
	}
	return &planner{turn: t, plan: plan}
}

func (p *planner) Away() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.giveUp()
}

func (p *planner) giveUp() {
	if !p.gave {
		p.activation.gate.unpin(p.turn)
		p.gave = p.activation.gate.giveUp(p.turn)
	}
}

func (p *planner) PassOwn(in *link.Branch, to wire.ID) {
	if !slices.Contains(p.plan, to) || slices.Contains(p.plan, p.activation.id()) {
		return // the plan is wrong, or says that the block comes back
	}
	if !p.mu.TryLock() { // another call is doing this, or the attempt is over
		return
	}
	defer p.mu.Unlock()

	if !p.gave && p.activation.releaseOwnEarly(p.turn, in) {
		p.giveUp()
	}
}

func (p *planner) Back(ctx context.Context, next commit.Holder) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	a := p.activation
	if p.gave {
		a.gate.comeBack(p.turn, next)
	}

	p.gave = false
	if err := a.pin(ctx, p.turn); err != nil {
		return err
	}

	return a.mayContinue(ctx)
}

func (p *planner) Await(ctx context.Context, a commit.Attempt) {
	p.activation.host.lines.await(ctx, commit.Place{Attempt: a, Grain: p.activation.id()})
}

// planPart is the steps of a plan that are at one silo.
type planPart struct {
	at    view.Member
	steps []commit.Step
	reply link.PlanReply
	err   error
}

// Enter implements Planner. It enters the lines on this silo first, and then those of the other silos in parallel. Told
// names one grain of each other silo, through which that silo hears how the attempt ends. The reply is late if any part is.
func (p *planner) Enter(ctx context.Context, by commit.Holder) (told []commit.Participant, reply link.PlanReply, err error) {
	p.activation.gate.lock()
	p.activation.gate.noteBlock(by) // it will wait for the older blocks in the line, so a move must let them in
	p.activation.gate.unlock()
	h := p.activation.host
	parts := h.splitPlan(p.activation.id(), p.plan)
	reply = h.enterLines(h.Addr, link.PlanRequest{By: by, Steps: parts[0].steps})
	if reply.Late || len(parts) == 1 {
		return nil, reply, nil // the coordinator's silo hears of every end
	}

	others := parts[1:]
	ctx, cancel := context.WithTimeout(ctx, tuning.Get().EnterTime)
	defer cancel()

	ask := func(s *planPart) {
		var b []byte
		request := link.PlanRequest{By: by, Steps: s.steps}.Append(make([]byte, 0, 128))
		b, s.err = h.Router.Peers.With(link.ServicePlans).Request(ctx, s.at.ID, request)
		if s.err == nil {
			s.reply, s.err = link.DecodePlanReply(b)
		}
	}

	var asking sync.WaitGroup
	for i := 1; i < len(others); i++ {
		asking.Go(func() {
			actor.DeepStack()
			ask(&others[i])
		})
	}

	ask(&others[0])
	asking.Wait()

	for _, s := range others {
		told = append(told, commit.Participant{Node: s.at.Addr, Grain: s.steps[0].Grain})
		reply = link.PlanReply{Late: reply.Late || s.reply.Late, After: max(reply.After, s.reply.After)}
		if s.err != nil {
			err = s.err
		}
	}

	return told, reply, err
}

// splitPlan divides a plan among silos. The first part is this silo's, and has the grain that begins the block.
func (h *Host) splitPlan(own wire.ID, plan []wire.ID) []planPart {
	table := h.ownership.newest()
	parts := append(make([]planPart, 0, 3), planPart{steps: []commit.Step{{Grain: own, Calls: 1}}})
	parts[0].at.ID = h.Self

	for _, grain := range plan {
		at, ok := table.OwnerOfSlot(grain.Kind(), h.Slot(grain))
		if !ok || grain == own {
			continue
		}

		i := slices.IndexFunc(parts, func(s planPart) bool { return s.at.ID == at.ID })
		if i < 0 {
			i = len(parts)
			parts = append(parts, planPart{at: at})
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
