package host

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The directory of a silo that leaves may never be available again. The silo therefore hands over all its variables while it is
// still their replica, in three phases:
//
//   - Copying (CopyOut). The silo still serves. It sends each variable to an active replica, or else to the first active silo in the
//     variable's ranking, which is the order in which silos are chosen as its replicas. It then keeps sending the variables that change.
//   - Frozen (HandOver). Once the silo has applied the view marker (a ledger entry with a view's number: see ledger_marks.go) of a
//     view in which it is leaving, every delta that it gets from the ledger is also kept by an active silo. It refuses reads, writes
//     and the handovers of other silos, and sends the last changes.
//   - Left. The membership assigns other replicas, which fetch the variables from the silos that are up (catchup_new_replica.go).
//
// Two silos never rely on each other. A silo copies only when its own view shows it as leaving, and only to silos that are active
// in that view, so the receivers can only begin to leave later. If a receiver has already begun to leave, it passes the variable
// on, or refuses it if it is frozen.

const (
	// stallTimeout is how long a leaving silo keeps trying without progress.
	stallTimeout = 10 * time.Second
	// departurePollInterval is the delay between two checks of a condition that a leaving silo waits for.
	departurePollInterval = 20 * time.Millisecond
	// maxFallbackReceivers is how many active silos that are not replicas of a variable may be asked to take it.
	maxFallbackReceivers = 2
)

var errFrozen = fmt.Errorf("the silo is handing its variables over: %w", wire.ErrNotExecuted)

// departure hands over all variables of a silo that leaves. It runs on the goroutine of its caller.
type departure struct {
	cfg       *Config
	placement *placementPointer
	table     *table
	queue     *queue
	position  *position
	changed   *changedKeys
	transfer  *transfer
	dropped   idSet // see Host.Dropped
}

// CopyOut copies the variables to silos that stay, while this silo still serves them. It begins when the view shows the silo as
// leaving, and returns nil when the silo holds no slot and little is left for [Host.HandOver]. It fails when ctx ends, or after
// ten seconds without progress.
//
// CopyOut, HandOver, SoleCopies and Dropped must not be called concurrently.
func (h *Host) CopyOut(ctx context.Context) error {
	if h.departure.isDisabled() {
		return nil
	}

	return wrapHandoverError(h.departure.copyOut(ctx))
}

// HandOver returns nil once all local data is durable at active silos. From this call on, reads and writes go to other replicas.
// It sends only the changes that [Host.CopyOut] or an earlier call has not sent. It fails when ctx ends, or after ten seconds
// without progress.
func (h *Host) HandOver(ctx context.Context) error {
	if h.placement.Load().view == nil || h.departure.isDisabled() {
		return nil
	}

	return wrapHandoverError(h.departure.handOver(ctx))
}

// SoleCopies returns the number of variables that [Host.HandOver] failed to hand over, and that have no other active replica.
func (h *Host) SoleCopies() (n int) {
	placement := h.placement.Load()
	for id := range h.departure.transfer.pending {
		if h.table.hash(id) != 0 && h.departure.routeOf(placement, h.cfg.Kinds[id.Kind()].Variable(), id).sole {
			n++
		}
	}

	return n
}

// Dropped calls each with the variables that [Host.HandOver] has skipped because no active silo declares their kind. This happens
// at the end of a rolling deployment that removes a variable. Other silos can still store such variables as chunks, which have at
// most limit bytes.
func (h *Host) Dropped(limit int, each func(id wire.ID, chunk []byte) error) error {
	for id := range h.departure.dropped {
		v := h.table.peek(id)
		if v == nil { // it was deleted meanwhile
			continue
		}

		// Pieces splits the state into chunks.
		chunks, err := v.Pieces(nil, limit)
		if err != nil {
			return fmt.Errorf("variable %v: %w", id, err)
		}

		for chunk := range chunks {
			if err := each(id, chunk); err != nil {
				return err
			}
		}
	}

	return nil
}

func wrapHandoverError(err error) error {
	if err != nil {
		return fmt.Errorf("variables were not handed over: %w", err)
	}

	return nil
}

// ownMember returns this silo's entry in its view, and the number of slots that it holds.
func (d *departure) ownMember() (own view.Member, slots int) {
	v := d.placement.Load().view
	own, known := memberOf(v, d.cfg.Self)
	if known {
		slots, _ = v.Held(own.Run)
	}

	return own, slots
}

// isDisabled reports whether the injected fault faults.Handover postpones the handover until the silo has left.
func (d *departure) isDisabled() bool {
	return faults.Is(faults.Handover) && isUp(d.placement.Load().view, d.cfg.Self)
}

func (d *departure) copyOut(ctx context.Context) error {
	if err := pollUntil(ctx, func() bool { return d.placement.Load().isLeaving(d.cfg.Self) }); err != nil {
		return err
	}

	for previous := math.MaxInt; ; {
		d.collect()
		changed := len(d.transfer.pending)
		if err := d.flush(ctx); err != nil {
			return err
		}

		// Another pass shortens the frozen phase only as long as the passes keep getting shorter.
		if _, slots := d.ownMember(); slots == 0 && (changed <= maxPerRequest || changed >= previous) {
			return nil
		}

		previous = changed
		if !backoff.Sleep(ctx, departurePollInterval) {
			return context.Cause(ctx)
		}
	}
}

func (d *departure) handOver(ctx context.Context) error {
	// A silo that cannot keep up with the ledger must still have time to send the writes that it has acknowledged.
	ledgerErr := d.awaitLedger(ctx, fractionOfTimeLeft(ctx, 3, stallTimeout))

	d.queue.refuseWriters()
	faults.Pause("variables/last-handover-begins")
	if err := d.sendRemaining(ctx); err != nil || ledgerErr == nil {
		return err
	}

	if err := d.awaitLedger(ctx, stallTimeout); err != nil {
		return err
	}

	return d.sendRemaining(ctx)
}

// sendRemaining sends everything that the host has accepted so far. That includes writes that are waiting for the disk, because they
// are about to be acknowledged.
func (d *departure) sendRemaining(ctx context.Context) error {
	err := d.queue.awaitDurable(ctx)
	d.collect()
	if err != nil {
		return err
	}

	return d.flush(ctx)
}

// awaitLedger waits until the ledger has delivered every delta that this silo may be the only one to keep, because no active silo
// does. That is the case after the marker of a view in which this silo is not active. In a cluster without view markers, it can
// only wait for the commits so far.
func (d *departure) awaitLedger(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	caughtUp := d.cfg.CatchUp == nil
	err := pollUntil(ctx, func() bool {
		if !caughtUp && d.position.viewMarker.Load() == 0 {
			pos, err := d.cfg.CatchUp(ctx)
			caughtUp = err == nil && d.position.await(ctx, pos)
		}

		viewMarker := d.position.viewMarker.Load()
		if viewMarker == 0 {
			return caughtUp
		}

		own, _ := d.ownMember()

		// Since is the number of the view in which the silo entered its state.
		return own.State != view.Active && viewMarker >= own.Since
	})
	if err != nil {
		return fmt.Errorf("the silo has not applied the ledger up to its departure: %w", err)
	}

	return nil
}

// collect marks the variables that have changed since the last call as pending. The first call marks all variables.
func (d *departure) collect() {
	changed, first := d.changed.takeForDeparture()
	maps.Copy(d.transfer.pending, changed)

	if first {
		d.startOver()
	}
}

// startOver makes all variables pending, and forgets what receivers have confirmed.
func (d *departure) startOver() {
	clear(d.transfer.confirmed)
	clear(d.transfer.receivers)

	for id := range d.table.ids {
		d.transfer.pending[id] = struct{}{}
	}
}

// hasLostReceiver reports whether a silo that has confirmed some variables is now down. It may never come back.
func (d *departure) hasLostReceiver() bool {
	now := d.placement.Load().view
	for silo := range d.transfer.receivers {
		if !isUp(now, silo) {
			return true
		}
	}

	return false
}

// flush calls transfer.round until no variable is pending. It gives up after stallTimeout without progress.
func (d *departure) flush(ctx context.Context) error {
	t := d.transfer
	t.timeout = fractionOfTimeLeft(ctx, 3, firstTransferTimeout) // leaves time to switch to another receiver

	lastProgress := time.Now()
	for delay := departurePollInterval; ; delay = backoff.Next(delay, handoverRetryDelay) {
		if d.hasLostReceiver() {
			faults.Probe("variables/handover-loses-receiver")
			d.startOver()
		}

		pending := len(t.pending)
		chunks := t.chunks.Load()
		err := t.round(ctx, d.placement.Load(), d.routeOf)
		if err == nil && !d.hasLostReceiver() {
			return nil
		}
		if err == nil {
			continue
		}

		if len(t.pending) < pending || t.chunks.Load() > chunks {
			lastProgress = time.Now()
		}
		if time.Since(lastProgress) >= stallTimeout {
			return fmt.Errorf("%d are left, after %v without progress: %w", len(t.pending), stallTimeout, err)
		}
		if !backoff.Sleep(ctx, delay) {
			return fmt.Errorf("%d are left: %w: %w", len(t.pending), context.Cause(ctx), err)
		}
	}
}

// routeOf returns the route for a variable of a leaving silo: its active replicas, followed by the next active silos in its
// ranking. Such a silo forwards the variable to a replica, or soon becomes a replica itself.
func (d *departure) routeOf(p *placement, k *wire.VariableKind, id wire.ID) route {
	if len(p.view.Members) == 1 {
		return route{unneeded: true}
	}

	replicas := activeOthers(p.view.Replicas(id, k.Replicas), p.self)
	if len(replicas) > 0 && len(d.transfer.failures) == 0 {
		return route{receivers: replicas} // the usual case, which need not compute the whole ranking
	}

	lacksKind := func(m view.Member) bool { return d.transfer.lacksKind[destination{m.ID, id.Kind()}] }
	replicas = slices.DeleteFunc(replicas, lacksKind)

	r := route{receivers: replicas, sole: len(replicas) == 0}
	refused := false
	for _, m := range p.view.Replicas(id, wire.Everywhere) {
		listed := slices.ContainsFunc(replicas, func(replica view.Member) bool { return replica.ID == m.ID })
		switch {
		case m.State != view.Active || m.ID == p.self || listed:
		case lacksKind(m):
			refused = true
		case len(r.receivers) < len(replicas)+maxFallbackReceivers:
			r.receivers = append(r.receivers, m)
		}
	}

	if refused && len(r.receivers) == 0 {
		d.dropped[id] = struct{}{}
		return route{unneeded: true}
	}

	return r
}

// pollUntil waits until a condition holds, or ctx ends.
func pollUntil(ctx context.Context, condition func() bool) error {
	for !condition() {
		if !backoff.Sleep(ctx, departurePollInterval) {
			return context.Cause(ctx)
		}
	}

	return nil
}

// fractionOfTimeLeft returns the time that ctx has left divided by parts, but at most limit.
func fractionOfTimeLeft(ctx context.Context, parts int, limit time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(deadline)/time.Duration(parts))
	}

	return limit
}
