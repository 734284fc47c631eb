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

// This file is how a silo or a client finds the leader of a ledger and sends it requests. Leader.Do loops on the caller's
// goroutine: it guesses a silo, asks it, and follows the redirect in a refusal. Leader.last remembers the leader for the next
// request.
//
// An entry (OpPropose) that may have been appended is never sent again: the caller gets wire.ErrUnknown. All other operations are
// retried after a request without an answer.
//
// A silo that could not be reached, or did not answer in time, is briefly avoided. Requests for it then go to another silo, with
// LeaderRequest.Pass set (routeAround). That silo forwards them once (PassOn). The success of a forwarded request does not change
// Leader.last, because the silo that answered may not be the leader.
//
// leader_messages.go has the messages. leader_submit.go sends entries in batches, to the silo in proposalQueue.leader.
// A reply's TakesAll indicates that its silo accepts batches.

// Leader sends requests to the leader of a ledger, wherever it is.
type Leader struct {
	Peers Peers // for ServicePropose
	// Self is this silo, whose requests go to Local without a message; "" on a client.
	Self  view.SiloID
	Local func(ctx context.Context, r *LeaderRequest) *LeaderReply
	// Patience is the timeout for one silo to answer, or for an entry to be applied. It should be longer than an election. The
	// default is the tuning parameter LeaderTime.
	Patience time.Duration
	// Hint returns the silo that this node believes to be the leader, and its address. It is nil on a client.
	Hint func() (LeaderAt, bool)
	// Ledgers describes the cluster's ledgers. HintOf is like Hint, for ledgers 1 and up.
	Ledgers view.Ledgers
	HintOf  func(ledger int) (LeaderAt, bool)

	last           [1 + view.MaxLedgers]atomic.Pointer[LeaderAt] // the last known leader of each ledger
	placement      atomic.Pointer[placement]
	avoided        atomic.Pointer[avoidedSilo] // the silo that was most recently unreachable
	proposalQueues [1 + view.MaxLedgers]proposalQueue
	senders        senders
}

// LeaderAt is a silo that may lead a ledger. A leader may not be in the membership yet. So Addr is its address as the log has it,
// or "" if the address is not known. It is used if the membership has no live silo of that ID.
type LeaderAt struct {
	ID   view.SiloID
	Addr string
}

// avoidedSilo is a silo that is temporarily reached through other silos. After a connection is lost, this node's requests may be
// refused for seconds, while other nodes reach the silo without problems.
type avoidedSilo struct {
	id    view.SiloID
	until time.Time
}

// Do retries until the leader has answered, or ctx ends. The error is wire.ErrNotExecuted if an entry was certainly not appended,
// wire.ErrDenied if it is not permitted, wire.ErrTooLarge if it can never be appended, and wire.ErrUnknown if it may have been
// appended. The error also matches that of ctx, if ctx has ended.
func (l *Leader) Do(ctx context.Context, r *LeaderRequest) (*LeaderReply, error) {
	if r.Ledger < 0 || r.Ledger > l.Ledgers.Count {
		return nil, fmt.Errorf("there is no ledger %d in a cluster with %v: %w", r.Ledger, l.Ledgers, wire.ErrDenied)
	}

	reply, responder, err := l.do(ctx, r, time.Time{})
	if r.Op == OpLoad && errors.Is(err, wire.ErrTooLarge) {
		reply, err = l.loadInParts(ctx, r)
	}
	if responder != nil && reply.TakesAll && l.Ledgers.Count > 0 {
		l.proposalQueues[r.Ledger].leader.CompareAndSwap(nil, responder) // for Submit
	}

	return reply, wire.MarkEnded(ctx, err)
}

// do is like Do, and also returns the silo that has answered, or nil if another silo has forwarded the request. If until is set,
// no attempt begins after that time, and a request to this silo itself has the same timeout as one to other silos.
func (l *Leader) do(ctx context.Context, r *LeaderRequest, until time.Time) (_ *LeaderReply, responder *LeaderAt, _ error) {
	refusal := "no silo is known"
	last := &l.last[r.Ledger]
	ask := l.ask
	if !until.IsZero() {
		ask = l.askWithTimeout
	}

	for attempt, silosTried := 0, 0; ; attempt++ {
		if target, ok := l.guessLeader(r.Ledger, attempt, &silosTried); ok {
			target, forwarded := l.routeAround(target, attempt)
			reply, err := ask(ctx, target, r, forwarded)
			l.updateAvoided(target.ID, forwarded, err)

			switch {
			case errors.Is(err, wire.ErrUnknown) && r.Op == OpPropose, errors.Is(err, wire.ErrTooLarge):
				if !forwarded && errors.Is(err, wire.ErrUnknown) {
					last.Store(nil)
				}
				return nil, nil, err
			case err != nil:
				refusal = err.Error()
				if !forwarded {
					last.Store(nil)
				}
			case reply.Status == LeaderOK && forwarded:
				return reply, nil, nil
			case reply.Status == LeaderOK:
				last.Store(&target)
				return reply, &target, nil
			default:
				if err := finalError(target.ID, reply.Status, reply.Detail); err != nil {
					return nil, nil, err
				}

				refusal = reply.Detail
				last.Store(nil)
				if reply.Leader != "" && reply.Leader != target.ID {
					last.Store(&LeaderAt{reply.Leader, reply.Addr})
				}
			}
		}

		// The first two retries follow immediately. Then the delay grows.
		delay := min(time.Duration(attempt/2)*tuning.Get().AskPause, 50*time.Millisecond)
		if !backoff.Sleep(ctx, delay) {
			return nil, nil, fmt.Errorf("no leader of %s took the request before the context ended (%v; the last refusal: %s): %w",
				l.ledgerName(r.Ledger), context.Cause(ctx), refusal, wire.ErrNotExecuted)
		}
		if !until.IsZero() && time.Now().After(until) {
			return nil, nil, fmt.Errorf("no leader of %s took the request within %v (the last refusal: %s): %w",
				l.ledgerName(r.Ledger), l.answerTimeout(), refusal, wire.ErrNotExecuted)
		}
	}
}

// finalError returns the error for a status that must not be retried, and nil for any other status.
func finalError(leader view.SiloID, status LeaderStatus, detail string) error {
	var cause error
	switch status {
	case LeaderTooLarge:
		cause = wire.ErrTooLarge
	case LeaderDenied:
		cause = wire.ErrDenied
	case LeaderInDoubt:
		cause = wire.ErrUnknown
	default:
		return nil
	}

	return fmt.Errorf("the ledger's leader %s: %s: %w", leader, detail, cause)
}

// Elected records the new leader of a ledger. The previous leader may be stalled, and would keep each request waiting.
func (l *Leader) Elected(ledger int, leader LeaderAt) {
	l.last[ledger].Store(&leader)
	// Batches stop until the new leader has reported that it accepts them.
	if target := l.proposalQueues[ledger].leader.Load(); target != nil && target.ID != leader.ID {
		l.proposalQueues[ledger].leader.CompareAndSwap(target, nil)
	}
}

// guessLedger0 returns a silo that may lead ledger 0: the last known leader, or else the silo that Hint names, or else each
// member in rotation. Every third attempt ignores Hint.
func (l *Leader) guessLedger0(attempt int) (LeaderAt, bool) {
	if last := l.last[0].Load(); last != nil {
		return *last, true
	}
	if l.Hint != nil && attempt%3 != 2 {
		return l.Hint()
	}
	v := l.Peers.Views.Current()
	if v == nil || len(v.Members) == 0 {
		return LeaderAt{}, false
	}
	if l.Hint != nil {
		attempt /= 3 // visits every member, even if their number is a multiple of three
		return LeaderAt{ID: v.Members[attempt%len(v.Members)].ID}, true
	}

	// A client skips the dead members, because each may cost it a timeout. Any live member names the leader.
	members := v.Living()
	if len(members) == 0 {
		members = v.Members
	}
	if l.Ledgers.Count > 0 {
		attempt = rand.N(len(members)) // any silo serves a client then, and they should share that work
	}

	return LeaderAt{ID: members[attempt%len(members)].ID}, true
}

// ledgerName returns the name of a ledger for use in messages.
func (l *Leader) ledgerName(ledger int) string {
	if l.Ledgers.Count == 0 {
		return "the ledger"
	}
	return fmt.Sprint("ledger ", ledger)
}

// guessLeader is like guessLedger0, for any ledger. Only the replicas of a ledger know its leader. So the silos that should have
// a replica are asked first, and then all silos, because replicas may be moving. silosTried counts the silos that were tried.
func (l *Leader) guessLeader(ledger, attempt int, silosTried *int) (LeaderAt, bool) {
	if ledger == 0 {
		return l.guessLedger0(attempt)
	}
	if last := l.last[ledger].Load(); last != nil {
		return *last, true
	}

	if l.HintOf != nil && attempt%3 != 2 {
		if target, ok := l.HintOf(ledger); ok {
			return target, true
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

	*silosTried++
	return LeaderAt{ID: silos[(*silosTried-1)%len(silos)]}, true
}

// placement caches which silos should have the replicas of each ledger, in one version of the membership.
type placement struct {
	view   *view.Table
	placed [][]view.SiloID
}

// Placed returns the silos that should have the replicas of each ledger in a view, from ledger 1 on. It caches
// view.Ledgers.PlaceIn, which it calls again only if the silos that are alive and not leaving, or their zones, have changed. The
// result must not be changed.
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

// routeAround returns target, unless that silo was recently unreachable. Then it returns another live silo, in rotation, and
// sets forwarded: that silo must forward the request.
func (l *Leader) routeAround(target LeaderAt, attempt int) (_ LeaderAt, forwarded bool) {
	s := l.avoided.Load()
	if s == nil || s.id != target.ID || time.Now().After(s.until) || l.Peers.Views.Current() == nil {
		return target, false
	}

	others := slices.DeleteFunc(l.Peers.Views.Current().Living(), func(m view.Member) bool { return m.ID == target.ID || m.ID == l.Self })
	if len(others) == 0 {
		return target, false
	}

	return LeaderAt{ID: others[attempt%len(others)].ID}, true
}

// updateAvoided records whether a silo could be reached. If forwarding fails too, the next attempt goes directly to the silo
// again.
func (l *Leader) updateAvoided(id view.SiloID, forwarded bool, err error) {
	switch {
	case forwarded && err != nil:
		l.avoided.Store(nil)
	case errors.Is(err, context.DeadlineExceeded), // the silo is stalled
		errors.Is(err, wire.ErrNotExecuted) && !errors.As(err, new(*actor.LimitReached)): // a silo that is only overloaded is not avoided
		l.avoided.Store(&avoidedSilo{id, time.Now().Add(tuning.Get().ShunTime)})
	}
}

func (l *Leader) ask(ctx context.Context, target LeaderAt, r *LeaderRequest, forward bool) (*LeaderReply, error) {
	if target.ID == l.Self && l.Local != nil {
		return l.Local(ctx, r), nil
	}
	return l.askWithTimeout(ctx, target, r, forward)
}

// askWithTimeout asks one silo, and waits for at most answerTimeout, even if the silo is this one.
func (l *Leader) askWithTimeout(ctx context.Context, target LeaderAt, r *LeaderRequest, forward bool) (*LeaderReply, error) {
	bounded, cancel := context.WithTimeout(ctx, l.answerTimeout())
	defer cancel()

	if target.ID == l.Self && l.Local != nil {
		return l.Local(bounded, r), nil
	}

	request := *r
	request.Pass = forward
	return l.Peers.askLeader(bounded, target, &request)
}

// answerTimeout returns how long to wait for one silo. A stalled leader keeps its connections open, but loses its leadership in
// the next election. Requests to it are then in doubt, and other silos have newer information.
func (l *Leader) answerTimeout() time.Duration {
	if l.Patience > 0 {
		return l.Patience
	}
	return tuning.Get().LeaderTime
}

// askLeader asks a silo that may lead. The error is wire.ErrNotExecuted, wire.ErrTooLarge or wire.ErrUnknown.
func (p Peers) askLeader(ctx context.Context, target LeaderAt, r *LeaderRequest) (*LeaderReply, error) {
	addr := target.Addr
	if v := p.Views.Current(); v != nil {
		if m, ok := v.Member(target.ID); ok && (m.Alive() || addr == "") {
			addr = m.Addr // newer than the address in the log, if the silo has moved
		}
	}

	if addr == "" {
		return nil, fmt.Errorf("silo %s is not in the membership: %w", target.ID, wire.ErrNotExecuted)
	}

	BranchOf(wire.BlockOf(ctx)).Waits()
	b, err := p.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true, Store: string(target.ID)}, p.Service, r.Append(nil))
	if err != nil {
		// Fate classifies the error: not executed, too large, unknown, or nil for an error of the remote handler.
		cause := Fate(err)
		if cause == nil {
			cause = wire.ErrUnknown
		}
		return nil, fmt.Errorf("%w: %w", cause, err)
	}

	reply, err := DecodeLeaderReply(b)
	if err != nil {
		return nil, fmt.Errorf("the reply of %s: %w: %w", target.ID, wire.ErrUnknown, err)
	}

	return reply, nil
}

// PassOn is the other side of routeAround. own is this silo's reply to r. If r asks to be forwarded and own names another
// leader, PassOn asks that leader, and returns its reply. If that leader cannot be reached from here either, it returns own.
func (p Peers) PassOn(ctx context.Context, r *LeaderRequest, own *LeaderReply) *LeaderReply {
	if !r.Pass || own.Status != LeaderElsewhere || own.Leader == "" {
		return own
	}

	direct := *r
	direct.Pass = false
	reply, err := p.askLeader(ctx, LeaderAt{own.Leader, own.Addr}, &direct)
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
