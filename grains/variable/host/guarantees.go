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

// A caller may require stronger guarantees than the nearest replica gives by itself: a level (level.go), a session token
// (session.go), or that a retried write is applied only once (receipts.go). writeWithGuarantees and readWithGuarantees perform the
// necessary steps before and after the write or the read.

// guarantees holds what a read or a write requires beyond an answer from the nearest replica.
type guarantees struct {
	level   wire.Level
	session bool
	stamps  []wire.Stamp // the states that the reader has seen (see session.go): those of its session, or of this silo's copy
	once    string       // the idempotency id of a write that may be retried
	again   bool         // this attempt is a retry

	// validated is set if a transaction or a device relies on the replica's ledger position, so the state must include every
	// commit up to that position (ledger_committed.go). Earlier releases ignore it.
	validated bool

	// grant has the slot and the fencing token of the process that makes the request. catchUp is the level at which the replica first
	// fetches the variable for that process. Both come from a wire.ProcessAccess. Earlier releases ignore them.
	grant   view.Grant
	catchUp wire.Level

	// required is a ledger position that the replica must have reached, or else it refuses: see ledger_freshness.go. Earlier releases
	// ignore it.
	required uint64
	// redirected is set if the caller asks this replica because its nearest replica has not reached that position.
	redirected bool

	// The remaining fields are not sent.
	replica        view.SiloID // see freshness.replica
	token          *wire.Session
	process        *wire.ProcessAccess
	pin            *string // the silo that may have served the request; once it is set, no other silo is asked
	skipRegionWait bool    // the read of a global variable does not wait for the region: see Host.Export
}

func (d guarantees) any() bool { return d.level != wire.One || d.session || d.once != "" }

// withFreshness returns the guarantees for one attempt, with the ledger position and the replica that f requires.
func (d guarantees) withFreshness(f freshness) guarantees {
	d.required = f.position
	d.replica = f.replica
	d.redirected = f.replica != ""

	return d
}

// forReplica returns the guarantees for one replica. A process must see its last write, so a replica that may lack it catches up
// first.
func (d guarantees) forReplica(silo view.SiloID) guarantees {
	if p := d.process; p != nil && p.Replica != nil && *p.Replica != string(silo) {
		d.catchUp = max(d.catchUp, p.CatchUpElsewhere)
	}

	return d
}

// pinned returns the only silo that may be asked, or "" if any may.
func (d guarantees) pinned() view.SiloID {
	if d.pin == nil || *d.pin == "" {
		return d.replica
	}
	return view.SiloID(*d.pin)
}

// pinTo records a silo that may have served the request, so that retries go to the same silo.
func (d guarantees) pinTo(silo view.SiloID) {
	if d.pin != nil {
		*d.pin = string(silo)
	}

	d.noteServedBy(silo)
}

// noteServedBy tells a process which silo has served it.
func (d guarantees) noteServedBy(silo view.SiloID) {
	if d.process != nil && d.process.Replica != nil {
		*d.process.Replica = string(silo)
	}
}

// recordStamps adds the stamps of a reply to the session. They replace the stamps of the request, whose states they include.
func (d guarantees) recordStamps(id wire.ID, stamps []wire.Stamp) {
	if d.token == nil {
		return
	}

	for _, s := range stamps {
		d.token.Saw(id, d.stamps, s)
	}
}

// guaranteesOf returns the guarantees of a caller's context for one variable.
func guaranteesOf(c wire.Consistency, id wire.ID) (d guarantees, err error) {
	d.level = c.Level
	d.validated = c.Validated
	if p := c.Process; p != nil {
		d.grant = view.Grant{Kind: p.Kind, Slot: p.Slot, Token: p.Token}
		d.catchUp = p.CatchUp
		d.process = p
	}

	if c.Once != nil {
		d.once = c.Once.ID
		d.again = c.Once.Silo != ""
		d.pin = &c.Once.Silo
	}

	if c.Session != nil {
		d.session = true
		d.token = c.Session
		d.stamps, err = c.Session.Stamps(id)
	}

	return d, err
}

// target is a variable that this silo serves, together with its kind and a placement.
type target struct {
	placement *placement // the placement under which the silo serves it
	kind      *wire.VariableKind
	id        wire.ID
}

func (t target) replicas() []view.Member { return t.placement.view.Replicas(t.id, t.kind.Replicas) }

// writeWithGuarantees performs a write at this replica, and meets its guarantees. It waits for other attempts with the same id, fetches
// the changes that the session and the level require, writes, and waits until enough replicas for the level have the write. It
// returns the stamps for the session.
func (h *Host) writeWithGuarantees(ctx context.Context, t target, d guarantees, op []byte) ([]wire.Stamp, error) {
	if err := h.requirePosition(ctx, t, d.required); err != nil {
		return nil, err
	}

	if d.once != "" {
		done, err := h.receipts.acquire(ctx, d.once)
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

	equal, err := h.fetchForGuarantees(ctx, t, d)
	if err != nil {
		return nil, err
	}

	ctx = withGrant(ctx, d.grant)
	var delta []byte
	if t.kind.Global {
		err = h.writeGlobal(ctx, t, d, op)
	} else {
		// This borrows rights if necessary, and then passes the write to the writer. delta is nil if the write was already made.
		delta, err = h.rightsManager.mutateOnce(ctx, t, op, d)
	}

	if err == nil && d.redirected {
		h.replicateRedirected(ctx, t)
	}

	if err != nil || !d.any() {
		return nil, err
	}

	stamps, err := h.stamp(ctx, t, d)
	if err == nil {
		err = h.exchange.replicate(ctx, t, d.level, delta, equal)
	}

	if err != nil { // not wrapped, because err may be a wire.ErrNotExecuted
		return nil, fmt.Errorf("variable %v: %w: silo %s has made the write, but %v", t.id, wire.ErrUnknown, h.cfg.Self, err)
	}

	return stamps, nil
}

// readWithGuarantees calls read once the local state meets the guarantees. It also waits briefly for the ledger position after: see
// awaitOwnCommit. It returns the stamps for the session, and the ledger position that the state reflects.
func (h *Host) readWithGuarantees(ctx context.Context, t target, d guarantees, after uint64, read func() error) (_ []wire.Stamp, appliedPos uint64, _ error) {
	if err := h.awaitRegion(ctx, t.kind, t.id, d); err != nil {
		return nil, 0, err
	}
	if err := h.placer.checkAfterRegionWait(t); err != nil {
		return nil, 0, err
	}
	if err := h.requirePosition(ctx, t, d.required); err != nil {
		return nil, 0, err
	}
	if err := h.awaitOwnCommit(ctx, t.id, after); err != nil {
		return nil, 0, err
	}

	appliedPos = max(h.position.now(), d.required) // position.now can decrease while a later entry is being joined.
	if d.validated || after > d.required {
		if err := h.fetchCommitted(ctx, t); err != nil && d.validated {
			return nil, appliedPos, err
		} else if err != nil {
			appliedPos = min(appliedPos, 1) // An operation that a transaction derives from this state is treated as having missed all commits.
		}
	}

	if err := h.catchUpForProcess(ctx, t, d); err != nil {
		return nil, appliedPos, err
	}
	if _, err := h.fetchForGuarantees(ctx, t, d); err != nil {
		return nil, appliedPos, err
	}
	if err := read(); err != nil {
		return nil, appliedPos, err
	}

	stamps, err := h.stamp(ctx, t, d)
	return stamps, appliedPos, err
}

// stamp returns the stamps that a session records for the local state.
func (h *Host) stamp(ctx context.Context, t target, d guarantees) ([]wire.Stamp, error) {
	if t.kind.Global && d.session {
		return h.region.Stamps(ctx)
	}
	return h.sessions.stamp(ctx, t, d)
}

// errReplicasUnresponsive means that other replicas have not answered in time. The request is not forwarded to them, because that
// would take a whole timeout, and leave the outcome of a write unknown.
var errReplicasUnresponsive = errors.New("other replicas do not answer")

// fetchForGuarantees updates the local state until it meets a session and a level. It returns the replicas whose states were equal
// to the local one. After a write, those replicas need only its delta.
func (h *Host) fetchForGuarantees(ctx context.Context, t target, d guarantees) (equal []view.SiloID, err error) {
	if !d.any() && len(d.stamps) == 0 || h.cfg.hooks.ignoreGuarantees.On() {
		return nil, nil
	}
	if err := CheckID(t.id); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()

	defer func() {
		if deadline, _ := ctx.Deadline(); err != nil && !time.Now().Before(deadline) {
			err = fmt.Errorf("%w: %w", errReplicasUnresponsive, err)
		}
	}()

	if t.kind.Global && (d.level != wire.One || slices.ContainsFunc(d.stamps, wire.Stamp.OfRegion)) {
		if err := h.fetchCommitted(ctx, t); err != nil {
			return nil, err
		}
	}

	for _, s := range d.stamps {
		if s.OfRegion() { // it identifies a state of a region, for which awaitRegion has waited
			continue
		}
		if err := h.sessions.ensureIncludes(ctx, t, s); err != nil {
			return nil, err
		}
	}

	return h.exchange.fetchForLevel(ctx, t, d.level)
}
