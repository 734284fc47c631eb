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

// With several ledgers, a silo's coordinator hands its requests to a commit.Router, and those of clients too (Serve). So
// clients never prepare or finish anything, and need not know where a ledger is. This file makes the routers, and gives them
// their network: the type logs sends each commit.Request to the leader of its ledger.

func (c *Coordinator) router() commit.Router { return c.routerBy(c.table()) }

// routerBy returns a router. For a kind that this build lacks, the router takes the slot of a grain from the membership t.
func (c *Coordinator) routerBy(t *view.Table) commit.Router {
	ledgerOf := func(grain wire.ID) int {
		if k, own := c.Kinds[grain.Kind()]; own {
			return c.Leader.Ledgers.OfSlot(view.SlotIn(grain, k.Grouping()))
		}
		return c.Leader.Ledgers.OfSlot(t.Slot(grain))
	}

	format := c.Format()

	return commit.Router{
		Ledgers: c.Leader.Ledgers.Count, Whole: c.Leader.Ledgers.Whole, Zero: c.Replica, Of: ledgerOf,
		Counts: format >= commit.TallyFormat, Hashes: format >= commit.TallyHashFormat,
	}
}

// routerOf returns a router that knows the ledger of each state that was read. It fails for a kind that neither this build
// nor the membership knows: this silo may not have heard yet of the silo that has brought the kind.
func (c *Coordinator) routerOf(reads []commit.Read) (commit.Router, error) {
	t := c.table()
	router := c.routerBy(t)
	for _, r := range reads {
		kind := r.Key.Grain.Kind()
		if _, own := c.Kinds[kind]; !own && c.Kinds != nil && !t.Knows(kind) && !seam.IsKind(kind) && router.LedgerOf(r.Key) != 0 {
			return router, fmt.Errorf("silo %s knows no silo that hosts %.100s: %w", c.Addr, kind, wire.ErrNotExecuted)
		}
	}

	return router, nil
}

// table returns the newest membership, or nil.
func (c *Coordinator) table() *view.Table {
	if c.Views == nil {
		return nil
	}
	return c.Views.Current()
}

// routes says whether this is the coordinator of a silo in a cluster with several ledgers.
func (c *Coordinator) routes() bool { return c.Leader.Ledgers.Count > 0 && c.Replica != nil }

// do is link.Leader.Do as if there were one ledger. Positions in the reply are those of ledger 0.
func (c *Coordinator) do(ctx context.Context, r *link.LeaderRequest) (*link.LeaderReply, error) {
	if !c.routes() {
		return c.Leader.Do(ctx, r)
	}

	switch r.Op {
	case link.OpValidate:
		router, err := c.routerOf(r.Reads)
		if err != nil {
			return nil, err
		}

		if r.Cut != (commit.ID{}) {
			cut := router.Cut(&logs{leader: c.Leader, ctx: ctx, copies: r.Copies, cut: r.Cut}, r.Reads, r.Checks)
			return &link.LeaderReply{Status: link.LeaderOK, Cut: cut.Cut, Stale: cut.Stale, Since: cut.Since}, cut.Err
		}

		stale, since, err := router.Validate(&logs{leader: c.Leader, ctx: ctx, copies: r.Copies}, r.Reads, r.Checks)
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

// route has the commands of an entry applied where they belong. Those that concern no block go to ledger 0. A decision or a
// question must come first, and only confirmations of its client may follow it. The reply has one result for each command,
// as that of a single ledger would.
func (c *Coordinator) route(ctx context.Context, commands []commit.Command) (*link.LeaderReply, error) {
	if !slices.ContainsFunc(commands, isOfBlock) {
		return c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commands...)})
	}

	results := slices.Repeat([]commit.Result{{Code: commit.Done}}, len(commands))
	via := &logs{leader: c.Leader, ctx: ctx, reached: &c.reached}
	err := fmt.Errorf("with several ledgers an entry has one decision or question, and then confirmations of the same client: %w", wire.ErrDenied)
	switch first := commands[0].(type) {
	case commit.Decision:
		if confirmsOnly(commands[1:], first.Attempt.ID.Client) {
			results[0], err = c.decideAmong(via, first, commands[1:])
		}
	case commit.Inquire:
		if confirmsOnly(commands[1:], first.ID.Client) { // the confirmations are dropped: they come again with the next decision
			results[0], err = c.router().Inquire(via, first)
		}
	}

	if err != nil {
		return nil, err
	}

	return &link.LeaderReply{Status: link.LeaderOK, Result: commit.EncodeResults(results), Applied: via.applied, Now: via.now}, nil
}

// decideAmong has a decision applied in the ledgers of its states.
func (c *Coordinator) decideAmong(via *logs, d commit.Decision, beside []commit.Command) (commit.Result, error) {
	router, err := c.routerOf(d.Reads)
	if err != nil {
		return commit.Result{}, err
	}

	result, finish, err := router.Decide(via, d, beside...)
	if len(finish) > 0 {
		go c.finish(finish)
	}

	return result, err
}

// finish tells the ledgers that have prepared a block what its home has decided. They hold its states until then. So a
// request whose answer is lost is sent again, for the tuning AskTime. After that, recovery (tend.go) finishes the prepare.
func (c *Coordinator) finish(requests []commit.Request) {
	mutations.Pause("commit/decided-before-finish")
	via := &logs{leader: c.Leader, ctx: c.life}
	began := time.Now()
	for tries := 1; ; tries++ {
		var lost []commit.Request
		for i, reply := range via.Ask(requests...) {
			if errors.Is(reply.Err, wire.ErrUnknown) {
				mutations.Probe("commit/finish-lost")
				lost = append(lost, requests[i])
			}
		}

		requests = lost
		if len(lost) == 0 || time.Since(began) > tuning.Get().AskTime || !via.Pause(tries) {
			return
		}
	}
}

func isOfBlock(c commit.Command) bool {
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
	if r.Op == link.OpPropose { // a block that is left half way holds states until it is recovered
		ctx = c.life
	}

	ctx, cancel := context.WithTimeout(ctx, 2*tuning.Get().AskTime)
	defer cancel()

	reply, err := c.do(ctx, r)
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

// release lets the participants of a submitted attempt give their locks to others. If it spans ledgers they keep them until
// its outcome is known: a successor could not be prepared before that, and a queue of successors would fail as a whole. The
// caller calls what it returns before it tells the outcome.
func (x *execution) release(branch *link.Branch, d commit.Decision) (now func()) {
	notice := link.Notice{Kind: link.NoticeSubmitted, Attempt: d.Attempt}
	if !x.spans(d) || tuning.Get().KeepLocksTime == 0 {
		x.tell(branch, notice)
		return nil
	}

	x.mu.Lock()
	r := x.attempts[d.Attempt]
	x.mu.Unlock()

	if r == nil { // a client has used its id for two calls, and the other has ended
		r = &running{}
	}

	r.keepsLocks.Store(true)
	tell := sync.OnceFunc(func() {
		r.keepsLocks.Store(false)
		x.tell(branch, notice)
	})

	late := time.AfterFunc(tuning.Get().KeepLocksTime, tell)
	return func() {
		late.Stop()
		tell()
	}
}

func (c *Coordinator) spans(d commit.Decision) bool {
	return c.Leader.Ledgers.Count > 0 && c.router().Spans(d)
}

// logs implements commit.Logs for one request.
type logs struct {
	leader  *link.Leader
	cut     commit.ID // the block that cuts are taken for
	ctx     context.Context
	copies  []commit.Check // go with the checks
	reached *reached       // is raised by each entry; may be nil

	mu      sync.Mutex
	applied uint64 // as the leader of ledger 0 said last
	now     int64  // likewise
}

// Ask sends the requests at once, and returns their replies in order. A commit.Peek at several ledgers is only a first look
// for an outcome, which records nothing. So it gets less time.
func (l *logs) Ask(requests ...commit.Request) []commit.Reply {
	if len(requests) == 0 {
		return nil
	}

	within := tuning.Get().AskTime
	if len(requests) > 1 && len(requests[0].Commands) > 0 {
		if _, peeks := requests[0].Commands[0].(commit.Peek); peeks {
			within = tuning.Get().PeekTime
		}
	}

	ctx, cancel := context.WithTimeout(l.ctx, within)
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
func (l *logs) ask(ctx context.Context, r commit.Request) commit.Reply {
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

	if l.reached != nil {
		raise(&l.reached[r.Ledger], reply.Applied)
	}

	if r.Ledger == 0 {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.applied = max(l.applied, reply.Applied)
		l.now = reply.Now
	}

	return commit.Reply{Results: results}
}

func (l *logs) Pause(tries int) bool {
	return backoff.Sleep(l.ctx, backoff.Doubled(time.Millisecond, tries-1, 256*time.Millisecond))
}
