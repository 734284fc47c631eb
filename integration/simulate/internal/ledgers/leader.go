package ledgers

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file models Server.serveLeader of package cluster/silo/internal/requests, and Leaders.Lead of cluster/silo/internal/ledgers.
// It admits all entries of clients, and gives out no tickets.

func (s *silo) serveLeader(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeLeaderRequest(payload)
	if err != nil {
		return nil, err
	}

	if !from.Silo && s.c.layout.Count > 0 {
		reply := s.coordinator.Serve(ctx, r)
		reply.TakesAll = false
		return reply.Append(nil), nil
	}

	r.Pass = r.Pass && r.Op != link.OpProposeAll

	return s.peers.With(link.ServicePropose).PassOn(ctx, r, s.leadFor(ctx, from.Addr, r)).Append(nil), nil
}

// leaderOf returns who leads a ledger, if this silo has a replica that knows.
func (s *silo) leaderOf(number int) (link.LeaderAt, bool) {
	r := s.replicas[number].Load()
	if r == nil {
		return link.LeaderAt{}, false
	}

	t := r.believedTerm()
	if t == nil && s.isConnected() {
		t = r.group.term.Load()
	}
	if t == nil {
		return link.LeaderAt{}, false
	}

	return link.LeaderAt{ID: t.leader.silo.run.ID, Addr: t.leader.silo.addr}, true
}

// lead answers this silo's own requests.
func (s *silo) lead(ctx context.Context, request *link.LeaderRequest) *link.LeaderReply {
	return s.leadFor(ctx, s.addr, request)
}

// leadFor answers the request of the node at an address.
func (s *silo) leadFor(ctx context.Context, from string, request *link.LeaderRequest) *link.LeaderReply {
	var reply *link.LeaderReply
	if r := s.replicas[request.Ledger].Load(); r != nil && r.leads() {
		reply = r.answer(ctx, from, request)
	}
	if reply != nil {
		return reply
	}

	leader, _ := s.leaderOf(request.Ledger)

	return &link.LeaderReply{Status: link.LeaderElsewhere, Leader: leader.ID, Addr: leader.Addr, Detail: s.name + " does not lead the ledger"}
}

// answer returns nil if the replica turns out not to lead.
func (r *replica) answer(ctx context.Context, from string, request *link.LeaderRequest) *link.LeaderReply {
	switch request.Op {
	case link.OpPropose:
		return r.propose(ctx, from, request)
	case link.OpProposeAll:
		return r.proposeAll(ctx, from, request.Proposals)
	case link.OpForgo:
		r.order.Forgo(request.Forgone)
		return &link.LeaderReply{Status: link.LeaderOK}
	case link.OpLoad:
		return r.load(ctx, request)
	case link.OpValidate:
		return r.validate(ctx, request)
	}

	r.silo.c.w.Fail("silos", "the model of a leader lacks operation %d", request.Op)

	return nil
}

func refusal(cause error) *link.LeaderReply {
	return &link.LeaderReply{Status: link.LeaderRefused, Detail: cause.Error()}
}

func (r *replica) propose(ctx context.Context, from string, request *link.LeaderRequest) *link.LeaderReply {
	reply := r.proposeAll(ctx, from, []link.Proposed{{Entry: request.Entry, Locked: request.Locked}})
	if reply.Status != link.LeaderOK {
		return reply
	}

	outcome := reply.Outcomes[0]
	if outcome.Status == link.LeaderElsewhere {
		return nil
	}

	return &link.LeaderReply{Status: outcome.Status, Result: outcome.Result, Detail: outcome.Detail, Applied: reply.Applied, Now: reply.Now, TakesAll: true}
}

// proposeAll appends entries, and waits for their outcomes. Some reach the log long after their proposer has given up.
func (r *replica) proposeAll(ctx context.Context, from string, all []link.Proposed) *link.LeaderReply {
	if ctx.Err() != nil {
		return refusal(ctx.Err())
	}

	proposals := make([]*proposal, len(all))
	for i, p := range all {
		proposals[i] = &proposal{bytes: p.Entry, from: from, done: make(chan struct{})}
		if r.group.number == 0 {
			proposals[i].bytes = commit.Exactly(p.Entry)
		}
	}

	if c := r.silo.c; c.lagging.Load() && c.w.isLate(all[0].Entry) {
		go func() {
			c.w.hold(model.UpTo(c.w.millis("late-ms")))
			r.order.Submit(r, r.ledger, all, proposals)
		}()
	} else {
		r.order.Submit(r, r.ledger, all, proposals)
	}

	reply := &link.LeaderReply{Status: link.LeaderOK}
	for _, p := range proposals {
		select {
		case <-p.done:
		case <-ctx.Done():
			p.answer(link.Outcome{Status: link.LeaderInDoubt, Detail: ctx.Err().Error()})
		}
		reply.Outcomes = append(reply.Outcomes, p.outcome)
	}
	reply.Applied = r.ledger.Pos()
	reply.Now = time.Now().UnixNano()

	return reply
}

// isLate decides whether an entry is delayed on its way into the log. That prolongs one phase of many commits.
func (w *world) isLate(entry []byte) bool {
	commands, err := commit.DecodeEntry(entry)
	if err != nil || !w.plan.On("late-ms") {
		return false
	}

	if step := stepOf(commands[0]); step > 0 && step == w.plan.Value("late-step") {
		return model.OneIn(2)
	}

	return model.OneIn(30)
}

// load confirms no leadership, so its answer may be stale.
func (r *replica) load(ctx context.Context, request *link.LeaderRequest) *link.LeaderReply {
	if reply := r.silo.cuts.Load(r.ledger, request); reply != nil {
		return reply
	}
	if err := r.ledger.Await(ctx, request.Key); err != nil {
		return refusal(err)
	}

	version, value, err := r.ledger.Load(request.Key)
	if err != nil {
		return refusal(err)
	}

	return &link.LeaderReply{Status: link.LeaderOK, Version: version, Value: value}
}

func (r *replica) validate(ctx context.Context, request *link.LeaderRequest) *link.LeaderReply {
	if !r.confirmLead(ctx) {
		return nil
	}
	if err := r.ledger.AwaitReads(ctx, request.Reads); err != nil {
		return refusal(err)
	}

	var reply *link.LeaderReply
	if request.Cut != (commit.ID{}) {
		reply = r.silo.cuts.Take(r.ledger, request, maxMessage/2)
	} else {
		reply = &link.LeaderReply{Status: link.LeaderOK, Stale: r.ledger.Validate(request.Reads), Since: r.since(request)}
	}

	if r.silo.c.layout.Count > 0 {
		reply.Absence = r.ledger.Absence(request.Reads)
	}

	return reply
}

// since validates the checks of a request. If one fails, it returns the deltas that the asker's copies lack.
func (r *replica) since(request *link.LeaderRequest) (since commit.Since) {
	if len(request.Checks) > 0 {
		since = r.ledger.Since(request.Checks, 0)
	}
	if since.Changed && !since.Missed && len(request.Copies) > 0 {
		since = r.ledger.Since(request.Copies, maxMessage/2)
		since.Changed = true
	}

	return since
}
