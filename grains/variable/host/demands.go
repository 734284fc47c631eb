package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller may demand more than the nearest replica gives: a level (level.go), a session token (session.go), or that a
// repeated write is made once (receipts.go). writeAs and readAs do these steps in order, around the write or the read.

// demands is what a read or a write requires beyond the nearest replica.
type demands struct {
	level   wire.Level
	session bool
	stamps  []wire.Stamp // of the session, or of a copy that is followed
	once    string       // the id of a write that may be repeated
	again   bool         // this is a repetition

	// validated says that a transaction relies on the position of the ledger that the read reports. Earlier releases ignore it.
	validated bool

	// These are those of a wire.ProcessAccess. Earlier releases ignore them.
	grant   view.Grant
	catchUp wire.Level

	// required is a position of the ledger without which the replica refuses: see freshness.go. Earlier releases ignore it.
	required uint64
	// redirected says that the caller asks this replica because its nearest one lacks that position.
	redirected bool

	// These are not sent.
	replica view.SiloID // as in freshness
	of      *wire.Session
	process *wire.ProcessAccess
	pin     *string // the silo that may have served the request; once it is set, no other is asked
	now     bool    // the read of a global variable does not wait for the region: see Host.Export
}

func (d demands) any() bool { return d.level != wire.One || d.session || d.once != "" }

// with returns the demands of one attempt.
func (d demands) with(f freshness) demands {
	d.required = f.position
	d.replica = f.replica
	d.redirected = f.replica != ""

	return d
}

// at returns the demands for one replica. A process must see its last write, so a replica that may lack it catches up first.
func (d demands) at(silo view.SiloID) demands {
	if p := d.process; p != nil && p.Replica != nil && *p.Replica != string(silo) {
		d.catchUp = max(d.catchUp, p.CatchUpElsewhere)
	}

	return d
}

// pinned returns the only silo that may be asked; "": any.
func (d demands) pinned() view.SiloID {
	if d.pin == nil || *d.pin == "" {
		return d.replica
	}
	return view.SiloID(*d.pin)
}

// reached notes a silo that may have served the request.
func (d demands) reached(silo view.SiloID) {
	if d.pin != nil {
		*d.pin = string(silo)
	}

	d.servedBy(silo)
}

// servedBy tells a process which silo has served it.
func (d demands) servedBy(silo view.SiloID) {
	if d.process != nil && d.process.Replica != nil {
		*d.process.Replica = string(silo)
	}
}

// served notes the stamps of a reply in the session. They replace the stamps that the request had, whose states they
// include.
func (d demands) served(id wire.ID, stamps []wire.Stamp) {
	if d.of == nil {
		return
	}
	for _, s := range stamps {
		d.of.Saw(id, d.stamps, s)
	}
}

// demandsOf returns the demands of a caller's context for one variable.
func demandsOf(c wire.Consistency, id wire.ID) (d demands, err error) {
	d.level, d.validated = c.Level, c.Validated
	if p := c.Process; p != nil {
		d.grant = view.Grant{Kind: p.Kind, Slot: p.Slot, Token: p.Token}
		d.catchUp = p.CatchUp
		d.process = p
	}
	if c.Once != nil {
		d.once, d.again, d.pin = c.Once.ID, c.Once.Silo != "", &c.Once.Silo
	}
	if c.Session != nil {
		d.session, d.of = true, c.Session
		d.stamps, err = c.Session.Stamps(id)
	}
	return d, err
}

// target is a variable that this silo serves.
type target struct {
	at   *placement // the placement by which it does
	kind *wire.VariableKind
	id   wire.ID
}

func (t target) replicas() []view.Member { return t.at.view.Replicas(t.id, t.kind.Replicas) }

// writeAs makes a write at this replica, and meets its demands. It waits for other tries with the same id, fetches what the
// session and the level require, writes, and waits until the level's replicas have the write. It returns the stamps for the
// session.
func (h *Host) writeAs(ctx context.Context, t target, d demands, op []byte) ([]wire.Stamp, error) {
	if err := h.requirePosition(ctx, t, d.required); err != nil {
		return nil, err
	}
	if d.once != "" {
		done, err := h.receipts.serve(ctx, d.once)
		if err != nil {
			return nil, fmt.Errorf("variable %v: %w", t.id, err)
		}
		defer done()
	}
	if err := h.awaitRegion(ctx, t.kind, t.id, d); err != nil {
		return nil, err
	}
	if err := h.catchUpForProcess(ctx, t, d); err != nil {
		return nil, err
	}
	equal, err := h.satisfy(ctx, t, d)
	if err != nil {
		return nil, err
	}
	ctx = withGrant(ctx, d.grant)
	var delta []byte
	if t.kind.Global {
		err = h.writeGlobal(ctx, t, d, op)
	} else {
		// This borrows rights if need be, and then has the writer make the write. delta is nil for a repetition.
		delta, err = h.lender.mutateOnce(ctx, t, op, d)
	}
	if err == nil && d.redirected {
		h.spreadRedirected(ctx, t)
	}
	if err != nil || !d.any() {
		return nil, err
	}
	stamps, err := h.stamp(ctx, t, d)
	if err == nil {
		err = h.exchange.spread(ctx, t, d.level, delta, equal)
	}
	if err != nil { // not wrapped: it may say that something was not executed
		return nil, fmt.Errorf("variable %v: %w: silo %s has made the write, but %v", t.id, wire.ErrUnknown, h.cfg.Self, err)
	}
	return stamps, nil
}

// readAs calls read once the state here meets the demands. It also waits a moment for the ledger's position after: see
// awaitOwnCommit. It returns the stamps for the session, and the position of the ledger that the state shows.
func (h *Host) readAs(ctx context.Context, t target, d demands, after uint64, read func() error) (_ []wire.Stamp, at uint64, _ error) {
	if err := h.awaitRegion(ctx, t.kind, t.id, d); err != nil {
		return nil, 0, err
	}
	if err := h.requirePosition(ctx, t, d.required); err != nil {
		return nil, 0, err
	}
	if err := h.awaitOwnCommit(ctx, t.id, after); err != nil {
		return nil, 0, err
	}
	at = max(h.position.now(), d.required) // now falls back while a later entry is being joined.
	if d.validated || after > d.required {
		if err := h.fetchCommitted(ctx, t); err != nil && d.validated {
			return nil, at, err
		} else if err != nil {
			at = min(at, 1) // An operation that a transaction derives from this state has missed everything.
		}
	}
	if err := h.catchUpForProcess(ctx, t, d); err != nil {
		return nil, at, err
	}
	if _, err := h.satisfy(ctx, t, d); err != nil {
		return nil, at, err
	}
	if err := read(); err != nil {
		return nil, at, err
	}
	stamps, err := h.stamp(ctx, t, d)
	return stamps, at, err
}

// stamp returns what a session notes of the state here.
func (h *Host) stamp(ctx context.Context, t target, d demands) ([]wire.Stamp, error) {
	if t.kind.Global && d.session {
		return h.region.Stamps(ctx)
	}
	return h.sessions.stamp(ctx, t, d)
}

// errSilent says that other replicas have not answered in time. The request is not passed on to them: that would take a
// whole timeout, and leave the outcome of a write unknown.
var errSilent = errors.New("other replicas do not answer")

// satisfy brings the state here up to a session and a level. It returns the replicas whose states were equal to this one:
// after a write, they need only its delta.
func (h *Host) satisfy(ctx context.Context, t target, d demands) (equal []view.SiloID, err error) {
	if !d.any() && len(d.stamps) == 0 || h.cfg.hooks.ignoreDemands.On() {
		return nil, nil
	}
	if err := CheckID(t.id); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, consultTime)
	defer cancel()
	defer func() {
		if deadline, _ := ctx.Deadline(); err != nil && !time.Now().Before(deadline) {
			err = fmt.Errorf("%w: %w", errSilent, err)
		}
	}()
	if t.kind.Global && (d.level != wire.One || slices.ContainsFunc(d.stamps, wire.Stamp.OfRegion)) {
		if err := h.fetchCommitted(ctx, t); err != nil {
			return nil, err
		}
	}
	for _, s := range d.stamps {
		if s.OfRegion() { // a stamp of global writes, for which awaitRegion has waited
			continue
		}
		if err := h.sessions.cover(ctx, t, s); err != nil {
			return nil, err
		}
	}
	return h.exchange.fetchForLevel(ctx, t, d.level)
}
