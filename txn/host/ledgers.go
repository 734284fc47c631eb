package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// With several ledgers, a silo's coordinator passes its requests to a commit.Router, and those of clients too (Serve). So clients
// never prepare or finish anything, and need not know where a ledger is. This file creates the routers, and provides their
// transport: ledgerClient sends each commit.Request to the leader of its ledger.

func (c *Coordinator) router() commit.Router { return c.routerForMembership(c.membership()) }

// routerForMembership returns a router. For a kind that this build lacks, the router takes the slot of a grain from the membership t.
func (c *Coordinator) routerForMembership(t *view.Table) commit.Router {
	ledgerOf := func(grain wire.ID) int {
		if k, isHosted := c.Kinds[grain.Kind()]; isHosted {
			return c.Leader.Ledgers.OfSlot(view.SlotIn(grain, k.Grouping()))
		}
		return c.Leader.Ledgers.OfSlot(t.Slot(grain))
	}

	format := c.Format()

	// With Whole, a grain's ledger also stores its saved states, journals and reminders. Zero is the replica of ledger 0. With Counts
	// and Hashes, the ledgers count and hash the transactions that they have in common.
	return commit.Router{
		Ledgers: c.Leader.Ledgers.Count, Whole: c.Leader.Ledgers.Whole, Zero: c.Replica, Of: ledgerOf,
		Counts: format >= commit.TallyFormat, Hashes: format >= commit.TallyHashFormat,
	}
}

// routerForReads returns a router that knows the ledger of each state that was read. It fails for a kind that neither this build
// nor the membership knows: this silo's membership may not yet list the silo that has introduced the kind.
func (c *Coordinator) routerForReads(reads []commit.Read) (commit.Router, error) {
	t := c.membership()
	router := c.routerForMembership(t)
	for _, r := range reads {
		kind := r.Key.Grain.Kind()
		// seam.IsKind matches the kinds of the records about files, which no silo hosts as grains.
		if _, isHosted := c.Kinds[kind]; !isHosted && c.Kinds != nil && !t.Knows(kind) && !seam.IsKind(kind) && router.LedgerOf(r.Key) != 0 {
			return router, fmt.Errorf("silo %s knows no silo that hosts %.100s: %w", c.Addr, kind, wire.ErrNotExecuted)
		}
	}

	return router, nil
}

// membership returns the newest membership, or nil.
func (c *Coordinator) membership() *view.Table {
	if c.Views == nil {
		return nil
	}
	return c.Views.Current()
}

// usesRouter reports whether this is the coordinator of a silo in a cluster with several ledgers.
func (c *Coordinator) usesRouter() bool { return c.Leader.Ledgers.Count > 0 && c.Replica != nil }

// doRouted works like link.Leader.Do, as if there were one ledger. Positions in the reply are those of ledger 0.
func (c *Coordinator) doRouted(ctx context.Context, r *link.LeaderRequest) (*link.LeaderReply, error) {
	if !c.usesRouter() {
		return c.Leader.Do(ctx, r)
	}

	switch r.Op {
	case link.OpValidate:
		router, err := c.routerForReads(r.Reads)
		if err != nil {
			return nil, err
		}

		if r.Cut != (commit.ID{}) { // the request asks for a cut, a consistent snapshot of the states
			cut := router.Cut(&ledgerClient{leader: c.Leader, ctx: ctx, copies: r.Copies, cut: r.Cut}, r.Reads, r.Checks)
			return &link.LeaderReply{Status: link.LeaderOK, Cut: cut.Cut, Stale: cut.Stale, Since: cut.Since}, cut.Err
		}

		stale, since, err := router.Validate(&ledgerClient{leader: c.Leader, ctx: ctx, copies: r.Copies}, r.Reads, r.Checks)
		return &link.LeaderReply{Status: link.LeaderOK, Stale: stale, Since: since}, err
	case link.OpPropose:
		commands, err := commit.DecodeEntry(r.Entry)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", err, wire.ErrDenied)
		}
		return c.route(ctx, commands)
	}

	return nil, fmt.Errorf("operation %d concerns one ledger: %w", r.Op, wire.ErrDenied)
}

// route sends the commands of an entry to the ledgers where they belong. Commands that concern no transaction go to ledger 0. A
// decision or an inquiry must come first, and only confirmations of its client may follow it. The reply has one result for each
// command, as the reply of a single ledger would.
func (c *Coordinator) route(ctx context.Context, commands []commit.Command) (*link.LeaderReply, error) {
	if !slices.ContainsFunc(commands, isTransactionCommand) {
		return c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commands...)})
	}

	results := slices.Repeat([]commit.Result{{Code: commit.Done}}, len(commands))
	ledgers := &ledgerClient{leader: c.Leader, ctx: ctx, seenPositions: &c.seenPositions}
	err := fmt.Errorf("with several ledgers an entry has one decision or question, and then confirmations of the same client: %w", wire.ErrDenied)
	switch first := commands[0].(type) {
	case commit.Decision:
		if confirmsOnly(commands[1:], first.Attempt.ID.Client) {
			results[0], err = c.decideAcrossLedgers(ledgers, first, commands[1:])
		}
	case commit.Inquire:
		if confirmsOnly(commands[1:], first.ID.Client) { // the confirmations are dropped: they are sent again with the next decision
			results[0], err = c.router().Inquire(ledgers, first)
		}
	}

	if err != nil {
		return nil, err
	}

	return &link.LeaderReply{Status: link.LeaderOK, Result: commit.EncodeResults(results), Applied: ledgers.applied, Now: ledgers.now}, nil
}

// decideAcrossLedgers submits a decision to the ledgers of its states.
func (c *Coordinator) decideAcrossLedgers(ledgers *ledgerClient, d commit.Decision, extra []commit.Command) (commit.Result, error) {
	router, err := c.routerForReads(d.Reads)
	if err != nil {
		return commit.Result{}, err
	}

	result, finishRequests, err := router.Decide(ledgers, d, extra...)
	if len(finishRequests) > 0 {
		go c.finishPrepares(finishRequests)
	}

	return result, err
}

// finishPrepares tells the ledgers that have prepared a transaction what its coordinating ledger has decided. They hold its
// states until then. So a request whose answer is lost is sent again, for tuning.Values.AskTime. After that, recovery
// (maintenance.go) finishes the prepare.
func (c *Coordinator) finishPrepares(requests []commit.Request) {
	mutations.Pause("commit/decided-before-finish")
	ledgers := &ledgerClient{leader: c.Leader, ctx: c.lifetimeCtx}
	start := time.Now()
	for attempt := 1; ; attempt++ {
		var lost []commit.Request
		for i, reply := range ledgers.Ask(requests...) {
			if errors.Is(reply.Err, wire.ErrUnknown) {
				mutations.Probe("commit/finish-lost")
				lost = append(lost, requests[i])
			}
		}

		requests = lost
		if len(lost) == 0 || time.Since(start) > tuning.Get().AskTime || !ledgers.Pause(attempt) {
			return
		}
	}
}

func isTransactionCommand(c commit.Command) bool {
	switch c.(type) {
	case commit.Decision, commit.Inquire:
		return true
	}
	return false
}

func confirmsOnly(commands []commit.Command, client uint64) bool {
	return !slices.ContainsFunc(commands, func(c commit.Command) bool {
		confirm, ok := c.(commit.Confirm)
		return !ok || confirm.Client != client
	})
}

// Serve answers a client's request in a cluster with several ledgers. The caller has checked that the client may make it.
func (c *Coordinator) Serve(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
	if r.Op == link.OpPropose { // a transaction that is left halfway holds states until it is recovered
		ctx = c.lifetimeCtx
	}

	ctx, cancel := context.WithTimeout(ctx, 2*tuning.Get().AskTime)
	defer cancel()

	reply, err := c.doRouted(ctx, r)
	status := link.LeaderRefused
	switch {
	case err == nil:
		return reply
	case errors.Is(err, wire.ErrUnknown) && r.Op == link.OpPropose:
		status = link.LeaderInDoubt
	case errors.Is(err, wire.ErrTooLarge):
		status = link.LeaderTooLarge
	case errors.Is(err, wire.ErrDenied):
		status = link.LeaderDenied
	}

	return &link.LeaderReply{Status: status, Detail: err.Error()}
}

// releaseLocks lets the participants of a submitted attempt release their locks. If the attempt spans ledgers, they keep the
// locks until its outcome is known: the next transaction to take those locks could not be prepared before that, and a queue of
// such transactions would fail as a whole. In that case releaseLocks returns a function, which the caller must call before it
// announces the outcome.
func (x *execution) releaseLocks(branch *link.Branch, d commit.Decision) (releaseNow func()) {
	notice := link.Notice{Kind: link.NoticeSubmitted, Attempt: d.Attempt}
	if !x.spansLedgers(d) || tuning.Get().KeepLocksTime == 0 {
		x.notifyParticipants(branch, notice)
		return nil
	}

	x.mu.Lock()
	r := x.attempts[d.Attempt]
	x.mu.Unlock()

	if r == nil { // a client has used its id for two calls, and the other call has ended
		r = &runningAttempt{}
	}

	r.keepsLocks.Store(true)
	notify := sync.OnceFunc(func() {
		r.keepsLocks.Store(false)
		x.notifyParticipants(branch, notice)
	})

	timer := time.AfterFunc(tuning.Get().KeepLocksTime, notify)
	return func() {
		timer.Stop()
		notify()
	}
}

func (c *Coordinator) spansLedgers(d commit.Decision) bool {
	return c.Leader.Ledgers.Count > 0 && c.router().Spans(d)
}

// ledgerClient implements commit.Logs for one request.
type ledgerClient struct {
	leader        *link.Leader
	cut           commit.ID // the transaction for which cuts are taken
	ctx           context.Context
	copies        []commit.Check   // the positions of the transaction's snapshots of variables; sent together with the checks
	seenPositions *ledgerPositions // raised by each entry; may be nil

	mu      sync.Mutex
	applied uint64 // the applied position that the leader of ledger 0 last reported
	now     int64  // the time that the leader of ledger 0 last reported
}

// Ask sends the requests concurrently, and returns their replies in order. A commit.Peek at several ledgers is only a preliminary
// lookup of an outcome, which records nothing. So it gets a shorter timeout.
func (l *ledgerClient) Ask(requests ...commit.Request) []commit.Reply {
	if len(requests) == 0 {
		return nil
	}

	timeout := tuning.Get().AskTime
	if len(requests) > 1 && len(requests[0].Commands) > 0 {
		if _, isPeek := requests[0].Commands[0].(commit.Peek); isPeek {
			timeout = tuning.Get().PeekTime
		}
	}

	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()

	replies := make([]commit.Reply, len(requests))
	var others sync.WaitGroup
	for i := 1; i < len(requests); i++ {
		others.Go(func() {
			mutations.Pause("commit/one-ledger-asked-late")
			replies[i] = l.ask(ctx, requests[i])
		})
	}

	replies[0] = l.ask(ctx, requests[0])
	others.Wait()
	return replies
}

// ask sends one request: an entry if it has commands, and otherwise a validation of its reads and checks.
func (l *ledgerClient) ask(ctx context.Context, r commit.Request) commit.Reply {
	request := &link.LeaderRequest{Op: link.OpValidate, Ledger: r.Ledger, Reads: r.Reads, Checks: r.Checks}
	if r.Cut {
		request.Cut = l.cut
	}
	if len(r.Checks) > 0 {
		request.Copies = l.copies
	}
	if len(r.Commands) > 0 {
		request.Op, request.Entry, request.Locked = link.OpPropose, commit.EncodeEntry(r.Commands...), isOrdered(r.Commands[0])
	}

	reply, err := l.leader.Do(ctx, request)
	if err != nil {
		return commit.Reply{Err: err}
	}
	if request.Op == link.OpValidate {
		return commit.Reply{Stale: reply.Stale, Since: reply.Since, Cut: reply.Cut, Absence: reply.Absence}
	}

	results, err := commit.DecodeResults(reply.Result)
	if err == nil && len(results) != len(r.Commands) {
		err = fmt.Errorf("%d results of %d commands", len(results), len(r.Commands))
	}

	if err != nil {
		return commit.Reply{Err: fmt.Errorf("ledger %d: %w: %w", r.Ledger, wire.ErrUnknown, err)}
	}

	if l.seenPositions != nil {
		storeMax(&l.seenPositions[r.Ledger], reply.Applied)
	}

	if r.Ledger == 0 {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.applied = max(l.applied, reply.Applied)
		l.now = reply.Now
	}

	return commit.Reply{Results: results}
}

func (l *ledgerClient) Pause(attempt int) bool {
	return backoff.Sleep(l.ctx, backoff.Doubled(time.Millisecond, attempt-1, 256*time.Millisecond))
}
