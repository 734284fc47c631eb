package link

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// How a silo or a client finds the leader of a ledger and asks it. Leader.Do loops on the caller's goroutine: it guesses a
// silo, asks it, and follows the leader that a refusal names. Leader.last remembers the leader for the next request.
//
// An entry (OpPropose) that may have been appended is never sent again: the caller gets wire.ErrUnknown. All other
// operations are repeated after a request without an answer.
//
// A silo that could not be reached, or did not answer in time, is shunned for a moment. Requests for it then go to another
// silo, with LeaderRequest.Pass set (detour). That silo forwards them once (PassOn). Such a request is called passed, and
// its success does not change Leader.last, because the silo that answered need not lead.
//
// leader.go has the messages. submit.go sends entries in batches, to the silo in proposalQueue.to. A reply's TakesAll says
// that its silo accepts batches.

// Leader asks the leader of a ledger, wherever it is.
type Leader struct {
	Peers Peers // of ServicePropose
	// Self is this silo, whose requests go to Local without a message; "" on a client.
	Self  view.SiloID
	Local func(ctx context.Context, r *LeaderRequest) *LeaderReply
	// Patience is how long one silo may take to answer, an entry to be applied: longer than an election. The default
	// is the tuning LeaderTime.
	Patience time.Duration
	// Hint tells who this node believes to lead, and where that is; nil on a client.
	Hint func() (LeaderAt, bool)
	// Ledgers are those of the cluster. HintOf is Hint for those after ledger 0.
	Ledgers view.Ledgers
	HintOf  func(ledger int) (LeaderAt, bool)

	last           [1 + view.MaxLedgers]atomic.Pointer[LeaderAt] // who led each ledger when asked last
	placement      atomic.Pointer[placement]
	shunned        atomic.Pointer[shunned] // who could not be reached last
	proposalQueues [1 + view.MaxLedgers]proposalQueue
	senders        senders
}

// LeaderAt is a silo that may lead a ledger. A leader may not be in the membership yet. So Addr is its address as the log
// has it, or "" if that is not known. It is used if the membership has no living silo of that ID.
type LeaderAt struct {
	ID   view.SiloID
	Addr string
}

// shunned is a silo that is asked through others for a moment: a connection that was lost may refuse for seconds,
// while others reach the silo well.
type shunned struct {
	id    view.SiloID
	until time.Time
}

// Do asks until the leader has answered, or ctx ends. The error is wire.ErrNotExecuted where an entry
// surely was not appended, wire.ErrDenied where it may not be, wire.ErrTooLarge where it never can be, and wire.ErrUnknown where it may have
// been. It also matches the error of ctx, if that has ended.
func (l *Leader) Do(ctx context.Context, r *LeaderRequest) (*LeaderReply, error) {
	if r.Ledger < 0 || r.Ledger > l.Ledgers.Count {
		return nil, fmt.Errorf("there is no ledger %d in a cluster with %v: %w", r.Ledger, l.Ledgers, wire.ErrDenied)
	}

	reply, by, err := l.do(ctx, r, time.Time{})
	if r.Op == OpLoad && errors.Is(err, wire.ErrTooLarge) {
		reply, err = l.loadInParts(ctx, r)
	}
	if by != nil && reply.TakesAll && l.Ledgers.Count > 0 {
		l.proposalQueues[r.Ledger].to.CompareAndSwap(nil, by) // for Submit
	}

	return reply, wire.MarkEnded(ctx, err)
}

// do is Do, and says who has answered; nil if another silo has passed the request on. If until is set, no try begins after
// that, and this silo has no more time to answer than others.
func (l *Leader) do(ctx context.Context, r *LeaderRequest, until time.Time) (_ *LeaderReply, by *LeaderAt, _ error) {
	refusal := "no silo is known"
	last := &l.last[r.Ledger]
	ask := l.ask
	if !until.IsZero() {
		ask = l.askWithin
	}

	for try, turn := 0, 0; ; try++ {
		if to, ok := l.guessOf(r.Ledger, try, &turn); ok {
			to, passed := l.detour(to, try)
			reply, err := ask(ctx, to, r, passed)
			l.shun(to.ID, passed, err)

			switch {
			case errors.Is(err, wire.ErrUnknown) && r.Op == OpPropose, errors.Is(err, wire.ErrTooLarge):
				if !passed && errors.Is(err, wire.ErrUnknown) {
					last.Store(nil)
				}
				return nil, nil, err
			case err != nil:
				refusal = err.Error()
				if !passed {
					last.Store(nil)
				}
			case reply.Status == LeaderOK && passed:
				return reply, nil, nil
			case reply.Status == LeaderOK:
				last.Store(&to)
				return reply, &to, nil
			default:
				if err := finalError(to.ID, reply.Status, reply.Detail); err != nil {
					return nil, nil, err
				}

				refusal = reply.Detail
				last.Store(nil)
				if reply.Leader != "" && reply.Leader != to.ID {
					last.Store(&LeaderAt{reply.Leader, reply.Addr})
				}
			}
		}

		// The first two repetitions follow at once. Then the pause grows.
		pause := min(time.Duration(try/2)*tuning.Get().AskPause, 50*time.Millisecond)
		if !backoff.Sleep(ctx, pause) {
			return nil, nil, fmt.Errorf("no leader of %s took the request before the context ended (%v; the last refusal: %s): %w",
				l.name(r.Ledger), context.Cause(ctx), refusal, wire.ErrNotExecuted)
		}
		if !until.IsZero() && time.Now().After(until) {
			return nil, nil, fmt.Errorf("no leader of %s took the request within %v (the last refusal: %s): %w",
				l.name(r.Ledger), l.answerTime(), refusal, wire.ErrNotExecuted)
		}
	}
}

// finalError is the error of a status after which nobody is asked again; nil for any other.
func finalError(leader view.SiloID, status LeaderStatus, detail string) error {
	var fate error
	switch status {
	case LeaderTooLarge:
		fate = wire.ErrTooLarge
	case LeaderDenied:
		fate = wire.ErrDenied
	case LeaderInDoubt:
		fate = wire.ErrUnknown
	default:
		return nil
	}

	return fmt.Errorf("the ledger's leader %s: %s: %w", leader, detail, fate)
}

// Elected says who has begun to lead a ledger. The leader before it may stand still, and would keep each request waiting.
func (l *Leader) Elected(ledger int, leader LeaderAt) {
	l.last[ledger].Store(&leader)
	// Batches stop until the new leader has said that it takes them.
	if to := l.proposalQueues[ledger].to.Load(); to != nil && to.ID != leader.ID {
		l.proposalQueues[ledger].to.CompareAndSwap(to, nil)
	}
}

// guess names a silo that may lead ledger 0: the one that was named last, else the one that Hint names, or each member in
// turn. Every third try ignores Hint.
func (l *Leader) guess(try int) (LeaderAt, bool) {
	if last := l.last[0].Load(); last != nil {
		return *last, true
	}
	if l.Hint != nil && try%3 != 2 {
		return l.Hint()
	}
	v := l.Peers.Views.Current()
	if v == nil || len(v.Members) == 0 {
		return LeaderAt{}, false
	}
	if l.Hint != nil {
		try /= 3 // each in turn, also where their number is a multiple of three
		return LeaderAt{ID: v.Members[try%len(v.Members)].ID}, true
	}

	// A client skips the dead members, because each may cost it a timeout. Any living one names the leader.
	members := v.Living()
	if len(members) == 0 {
		members = v.Members
	}
	if l.Ledgers.Count > 0 {
		try = rand.N(len(members)) // any silo serves a client then, and they should share that work
	}

	return LeaderAt{ID: members[try%len(members)].ID}, true
}

// name is what people call a ledger.
func (l *Leader) name(ledger int) string {
	if l.Ledgers.Count == 0 {
		return "the ledger"
	}
	return fmt.Sprint("ledger ", ledger)
}

// guessOf is guess for any ledger. Only the replicas of a ledger know its leader. So those that should have one are asked
// first, and then all silos: replicas may be moving. Turn counts the silos that were tried.
func (l *Leader) guessOf(ledger, try int, turn *int) (LeaderAt, bool) {
	if ledger == 0 {
		return l.guess(try)
	}
	if last := l.last[ledger].Load(); last != nil {
		return *last, true
	}

	if l.HintOf != nil && try%3 != 2 {
		if to, ok := l.HintOf(ledger); ok {
			return to, true
		}
	}

	v := l.Peers.Views.Current()
	if v == nil || len(v.Members) == 0 {
		return LeaderAt{}, false
	}

	silos := slices.Clone(l.Placed(v)[ledger-1])
	for _, m := range v.Members {
		if (m.Alive() || m.Voter) && !slices.Contains(silos, m.ID) {
			silos = append(silos, m.ID)
		}
	}

	if len(silos) == 0 {
		return LeaderAt{}, false
	}

	*turn++
	return LeaderAt{ID: silos[(*turn-1)%len(silos)]}, true
}

// placement caches which silos should have the replicas of each ledger, in one version of the membership.
type placement struct {
	view   *view.Table
	placed [][]view.SiloID
}

// Placed returns the silos that should have the replicas of each ledger in a view, from ledger 1 on. It is
// view.Ledgers.PlaceIn, which it calls again only if the silos that stay or their zones have changed. The answer must not be
// changed.
func (l *Leader) Placed(v *view.Table) [][]view.SiloID {
	p := l.placement.Load()
	if p != nil && p.view == v {
		return p.placed
	}

	next := &placement{view: v}
	if p != nil && p.view.SameStaying(v) {
		next.placed = p.placed
	} else {
		next.placed = l.Ledgers.PlaceIn(v)
	}

	l.placement.Store(next)
	return next.placed
}

// detour returns to, unless that silo could not be reached a moment ago. Then it returns another living silo, each in turn,
// and true: that silo is to forward the request.
func (l *Leader) detour(to LeaderAt, try int) (_ LeaderAt, passed bool) {
	s := l.shunned.Load()
	if s == nil || s.id != to.ID || time.Now().After(s.until) || l.Peers.Views.Current() == nil {
		return to, false
	}

	others := slices.DeleteFunc(l.Peers.Views.Current().Living(), func(m view.Member) bool { return m.ID == to.ID || m.ID == l.Self })
	if len(others) == 0 {
		return to, false
	}

	return LeaderAt{ID: others[try%len(others)].ID}, true
}

// shun notes whether a silo could be reached. Where the detour fails too, the next try is straight again.
func (l *Leader) shun(id view.SiloID, passed bool, err error) {
	switch {
	case passed && err != nil:
		l.shunned.Store(nil)
	case errors.Is(err, context.DeadlineExceeded), // it stands still
		errors.Is(err, wire.ErrNotExecuted) && !errors.As(err, new(*actor.LimitReached)): // a silo that is only overloaded is not shunned
		l.shunned.Store(&shunned{id, time.Now().Add(tuning.Get().ShunTime)})
	}
}

func (l *Leader) ask(ctx context.Context, to LeaderAt, r *LeaderRequest, pass bool) (*LeaderReply, error) {
	if to.ID == l.Self && l.Local != nil {
		return l.Local(ctx, r), nil
	}
	return l.askWithin(ctx, to, r, pass)
}

// askWithin asks one silo, and waits for answerTime at most, also for this one.
func (l *Leader) askWithin(ctx context.Context, to LeaderAt, r *LeaderRequest, pass bool) (*LeaderReply, error) {
	bounded, cancel := context.WithTimeout(ctx, l.answerTime())
	defer cancel()

	if to.ID == l.Self && l.Local != nil {
		return l.Local(bounded, r), nil
	}

	request := *r
	request.Pass = pass
	return l.Peers.askLeader(bounded, to, &request)
}

// answerTime is how long one silo is waited for. A leader that stands still keeps its connections, and is not the
// leader any more after an election: what it was asked is in doubt then, and others know more.
func (l *Leader) answerTime() time.Duration {
	if l.Patience > 0 {
		return l.Patience
	}
	return tuning.Get().LeaderTime
}

// askLeader asks a silo that may lead. The error is wire.ErrNotExecuted, wire.ErrTooLarge or wire.ErrUnknown.
func (p Peers) askLeader(ctx context.Context, to LeaderAt, r *LeaderRequest) (*LeaderReply, error) {
	at := to.Addr
	if v := p.Views.Current(); v != nil {
		if m, ok := v.Member(to.ID); ok && (m.Alive() || at == "") {
			at = m.Addr // newer than what the log has, where the silo has moved
		}
	}

	if at == "" {
		return nil, fmt.Errorf("silo %s is not in the membership: %w", to.ID, wire.ErrNotExecuted)
	}

	BranchOf(wire.BlockOf(ctx)).Waits()
	b, err := p.Node.RequestPeer(ctx, actor.Peer{Addr: at, Silo: true, Store: string(to.ID)}, p.Service, r.Append(nil))
	if err != nil {
		fate := Fate(err)
		if fate == nil {
			fate = wire.ErrUnknown
		}
		return nil, fmt.Errorf("%w: %w", fate, err)
	}

	reply, err := DecodeLeaderReply(b)
	if err != nil {
		return nil, fmt.Errorf("the reply of %s: %w: %w", to.ID, wire.ErrUnknown, err)
	}

	return reply, nil
}

// PassOn is the other side of a detour. own is this silo's reply to r. If r asks to be forwarded and own names another
// leader, PassOn asks that leader, and returns its reply. If that leader cannot be reached from here either, it returns own.
func (p Peers) PassOn(ctx context.Context, r *LeaderRequest, own *LeaderReply) *LeaderReply {
	if !r.Pass || own.Status != LeaderElsewhere || own.Leader == "" {
		return own
	}

	straight := *r
	straight.Pass = false
	reply, err := p.askLeader(ctx, LeaderAt{own.Leader, own.Addr}, &straight)
	switch {
	case err == nil:
		return reply
	case errors.Is(err, wire.ErrTooLarge):
		return &LeaderReply{Status: LeaderTooLarge, Detail: err.Error()}
	case errors.Is(err, wire.ErrUnknown) && r.Op == OpPropose:
		return &LeaderReply{Status: LeaderInDoubt, Detail: err.Error()}
	}

	own.Detail += ": " + err.Error()
	return own
}
