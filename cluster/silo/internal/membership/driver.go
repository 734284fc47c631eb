package membership

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Package silo calls Driver.Run once for each incarnation. Run uses four goroutines. The first ticks the state machines, and
// executes their effects outside Membership.mu. The second follows the leadership of the membership log (followLeadership). The
// third changes which silos vote (reconfigure.go). The fourth steps down if the other silos cannot reach this one (unreachable.go).

// DriverConfig is what [Driver] depends on.
type DriverConfig struct {
	Membership    *Membership
	MembershipLog *consensus.Group // the log of the membership
	LedgerLog     *consensus.Group // the log of ledger 0
	// Logs returns all Raft groups of which this silo has a replica.
	Logs func() map[string]*consensus.Group
	// Locate returns the address at which a store was last reached, or "".
	Locate func(store string) string
	// WindDown waits for the background work in the slots that rows lists, which are about to move, and calls done as view.WindDown
	// describes.
	WindDown func(rows []view.Row, done func([]view.Row))
	// Seal stops the work in the slots that rows lists, and calls drained for those in which it has ended.
	Seal func(rows []view.Row, drained func([]view.Row))
	// Departed returns the stores for which the ledger still keeps changes of variables, although it may stop doing so.
	Departed func() []string
	// Needed returns an error if one of several ledgers cannot do without a store.
	Needed func(context.Context, view.SiloID) error
	// HandedOver reports whether a dead member has handed its variables over.
	HandedOver func(view.Member) bool
	// Require marks the data directory, so that builds which do not know a format refuse it.
	Require func(format int)
}

// Driver ticks the state machines, and executes their effects.
type Driver struct {
	DriverConfig
	lastRejected view.Run                       // the last incarnation whose rejection was logged; used only by Run's goroutine
	diedAt       map[view.SiloID]time.Time      // used only by reconfigureLoop's goroutine: see recordDeaths
	successors   map[*consensus.Group]successor // likewise: see transferLeadership
}

// NewDriver returns the Driver of an incarnation. It starts nothing.
func NewDriver(c DriverConfig) *Driver {
	return &Driver{DriverConfig: c, successors: map[*consensus.Group]successor{}}
}

// Run drives the state machines until ctx ends.
func (d *Driver) Run(ctx context.Context) {
	m := d.Membership
	var loops sync.WaitGroup
	defer loops.Wait()

	loops.Go(func() { d.followLeadership(ctx) })
	loops.Go(func() { d.reconfigureLoop(ctx) })
	loops.Go(func() { d.watchReachability(ctx) })
	tick := time.NewTicker(m.tickInterval())
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-m.views.Lull.Tick(tick):
			backoff.Align(tick, m.tickInterval())
			m.step(view.Tick{})
		case <-m.wake:
		}

		m.mu.Lock()
		effects := m.pending
		m.pending = nil
		m.mu.Unlock()

		for _, e := range effects {
			d.execute(e)
		}
	}
}

// execute performs one effect of a state machine. Ask, WindDown, Seal, Serving and Ended come from the member FSM, Verdict and
// SendProbe from the detector, and Propose and Reject from the leader FSM. The member FSM keeps this silo's membership, lease and
// slots. The failure detector probes other silos, and a Verdict is its report to the leader. The leader FSM (view.Lead) decides
// which silos are admitted or removed.
func (d *Driver) execute(e view.Effect) {
	m := d.Membership
	switch e := e.(type) {
	case view.Ask:
		d.sendToLeader(link.ServiceAsk, view.EncodeCommands(e.Command), view.Asked(e))
	case view.Verdict:
		d.sendToLeader(link.ServiceVote, e.Vote.Append(nil), e.Vote)
	case view.SendProbe:
		// A probe begins with the number of this silo's view, from which the receiver learns if it is behind.
		b := protowire.AppendVarint(nil, m.views.Current().Number)
		_ = m.node.Notify(e.Addr, link.ServiceProbe, e.Probe.Append(b)) // a probe may be lost
	case view.Propose:
		// The outcome shows later, in the entries that are applied.
		_, _ = d.MembershipLog.Submit(view.EncodeCommands(e.Commands...))
	case view.WindDown:
		d.WindDown(e.Rows, func(rows []view.Row) { m.step(view.WoundDown{Rows: rows}) })
	case view.Seal:
		d.Seal(e.Rows, func(rows []view.Row) { m.step(view.Drained{Rows: rows}) })
	case view.Reject:
		if e.Run != d.lastRejected { // a rejected silo keeps asking, so log it only once
			d.lastRejected = e.Run
			m.log.Warn("a silo is not admitted", "error", e.Err)
		}
	case view.Serving:
		close(m.serving)
	case view.Ended:
		if e.Removed {
			close(m.removed)
		} else {
			close(m.left)
		}
	}
}

// sendToLeader sends a payload to the leader of the membership log. If this silo is the leader, it steps the state machines with
// input instead. A message may be lost: the state machine that needs it sends it again.
func (d *Driver) sendToLeader(service actor.Service, payload []byte, input view.Input) {
	m := d.Membership
	leader, ok := d.MembershipLog.Leader()
	if !ok {
		return
	}

	addr, err := address.OfSilo(leader.Addr)
	switch {
	case err != nil:
		m.log.Error("invalid address of the log's leader", "error", err)
	case leader.ID == string(m.self.ID):
		m.step(input)
	default:
		_ = m.node.Notify(addr, service, payload)
	}
}

// followLeadership creates a view.Lead when this silo gains the leadership, and drops it when the silo loses the leadership.
func (d *Driver) followLeadership(ctx context.Context) {
	m := d.Membership
	for {
		state, changed := d.MembershipLog.Leadership()
		m.mu.Lock()
		switch {
		case !state.Self:
			m.leaderFSM = nil
		case m.leaderFSM == nil || m.term != state.Term:
			// Each term begins with a new view.Lead, and takes the time for which each store has been silent from the record in
			// the log.
			m.leaderFSM = view.NewLead(m.leaderFSMConfig(), m.now(), m.registry.Current())
			m.leaderFSM.Inherit(m.renewalAges) // otherwise it would count every lease from the election
			m.term = state.Term
			m.lastContact = nil
			m.leaderSince = time.Now()
		}
		m.mu.Unlock()

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
