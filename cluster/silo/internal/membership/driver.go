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

// Package silo calls Driver.Run once for each incarnation. It has four goroutines. One ticks the machines, and carries out
// their effects outside of Membership.mu. One follows the leadership of the membership log (leading). One changes who votes
// (govern.go). One steps down if the other silos cannot reach this one (unreachable.go).

// DriverConfig is what [Driver] depends on.
type DriverConfig struct {
	Membership    *Membership
	MembershipLog *consensus.Group // the log of the membership
	LedgerLog     *consensus.Group // the log of ledger 0
	// Logs returns all Raft groups of which this silo has a replica.
	Logs func() map[string]*consensus.Group
	// Locate returns the address at which a store was last reached, or "".
	Locate func(store string) string
	// WindDown waits for the background work in rows, and calls done as view.WindDown describes.
	WindDown func(rows []view.Row, done func([]view.Row))
	// Seal stops the work in rows, and calls drained for those in which it has ended.
	Seal func(rows []view.Row, drained func([]view.Row))
	// Departed returns the stores that the ledger still keeps changes for, and may let go.
	Departed func() []string
	// Needed says why one of several ledgers cannot do without a store.
	Needed func(context.Context, view.SiloID) error
	// HandedOver says whether a dead member has handed its variables over.
	HandedOver func(view.Member) bool
	// Require makes builds refuse the data directory that do not know a format.
	Require func(format int)
}

// Driver gives the machines their ticks, and carries out their effects.
type Driver struct {
	DriverConfig
	rejected   view.Run                       // the last that was logged as not let in; only Run's goroutine uses it
	died       map[view.SiloID]time.Time      // of govern's goroutine: see noteDeaths
	successors map[*consensus.Group]successor // likewise: see handLead
}

// NewDriver returns the Driver of an incarnation. It starts nothing.
func NewDriver(c DriverConfig) *Driver {
	return &Driver{DriverConfig: c, successors: map[*consensus.Group]successor{}}
}

// Run drives the machines until ctx ends.
func (d *Driver) Run(ctx context.Context) {
	m := d.Membership
	var loops sync.WaitGroup
	defer loops.Wait()

	loops.Go(func() { d.leading(ctx) })
	loops.Go(func() { d.govern(ctx) })
	loops.Go(func() { d.watchReachability(ctx) })
	tick := time.NewTicker(m.tickEvery())
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-m.views.Lull.Tick(tick):
			backoff.Align(tick, m.tickEvery())
			m.step(view.Tick{})
		case <-m.wake:
		}

		m.mu.Lock()
		out := m.pending
		m.pending = nil
		m.mu.Unlock()

		for _, e := range out {
			d.carryOut(e)
		}
	}
}

// carryOut does what one machine has asked for. Ask, WindDown, Seal, Serving and Ended come from the keeper, Verdict and SendProbe
// from the detector, and Propose and Reject from the lead.
func (d *Driver) carryOut(e view.Effect) {
	m := d.Membership
	switch e := e.(type) {
	case view.Ask:
		d.toLeader(link.ServiceAsk, view.EncodeCommands(e.Command), view.Asked(e))
	case view.Verdict:
		d.toLeader(link.ServiceVote, e.Vote.Append(nil), e.Vote)
	case view.SendProbe:
		// A probe begins with the number of this silo's view, from which the receiver learns if it is behind.
		b := protowire.AppendVarint(nil, m.views.Current().Number)
		_ = m.node.Notify(e.Addr, link.ServiceProbe, e.Probe.Append(b)) // a probe may be lost
	case view.Propose:
		// What becomes of it is seen in what is applied.
		_, _ = d.MembershipLog.Submit(view.EncodeCommands(e.Commands...))
	case view.WindDown:
		d.WindDown(e.Rows, func(rows []view.Row) { m.step(view.WoundDown{Rows: rows}) })
	case view.Seal:
		d.Seal(e.Rows, func(rows []view.Row) { m.step(view.Drained{Rows: rows}) })
	case view.Reject:
		if e.Run != d.rejected { // it asks again and again
			d.rejected = e.Run
			m.log.Warn("a silo is not let in", "error", e.Err)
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

// toLeader sends a payload to the leader of the membership log. If this silo leads, it steps the machines with in instead. A
// message may be lost: the machine that wants it sends it again.
func (d *Driver) toLeader(s actor.Service, payload []byte, in view.Input) {
	m := d.Membership
	leader, ok := d.MembershipLog.Leader()
	if !ok {
		return
	}

	addr, err := address.OfSilo(leader.Addr)
	switch {
	case err != nil:
		m.log.Error("the address of the log's leader", "error", err)
	case leader.ID == string(m.self.ID):
		m.step(in)
	default:
		_ = m.node.Notify(addr, s, payload)
	}
}

// leading makes a lead when this silo gains leadership, and drops it when it loses that.
func (d *Driver) leading(ctx context.Context) {
	m := d.Membership
	for {
		state, changed := d.MembershipLog.Leadership()
		m.mu.Lock()
		switch {
		case !state.Self:
			m.lead = nil
		case m.lead == nil || m.term != state.Term:
			// Each term begins with a new lead, and continues the silences of stores from the record in the log.
			m.lead = view.NewLead(m.leadConfig(), m.now(), m.registry.Current())
			m.lead.Inherit(m.ages)
			m.term = state.Term
			m.heard = nil
			m.leads = time.Now()
		}
		m.mu.Unlock()

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
