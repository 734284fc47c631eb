package host

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller on this silo reads the nearest replica, which may be this one. pagedread.go has the reads from other nodes.

// Read calls use with the variable's object if this silo is a replica, and otherwise with a copy of the nearest replica's object.
// use must not retain or change the object, or call the host, because the variable is locked during the call. If no replica is
// reachable, a process (wire.Consistency.Followed) reads the copy that this silo keeps as a follower (follow.go), however old that copy is.
// Other callers get an error.
func (h *Host) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	_, err := h.ReadAt(ctx, id, 0, use)
	return err
}

// ReadAt is like Read, for a transaction. The replica first waits briefly until it reflects the ledger up to the position after.
// appliedPos is the position that it actually reflects, which may be lower.
func (h *Host) ReadAt(ctx context.Context, id wire.ID, after uint64, use func(wire.Object)) (appliedPos uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, err
	}

	err = h.afterCause(ctx, id, causeOf(ctx), func(cause uint64) error {
		return h.remote.ensureFresh(ctx, id, h.cfg.Self, cause, func(f freshness) (err error) {
			appliedPos, err = h.attemptRead(ctx, k, id, after, f, use)
			return err
		})
	})

	return appliedPos, err
}

// ReadAtLeast is like ReadAt, but reads at a replica that has reached the position. It looks for such a replica until ctx ends.
// The position must be one that the ledger's leader has reported since the caller's work began, so that it includes the cause of
// that work.
func (h *Host) ReadAtLeast(ctx context.Context, id wire.ID, position uint64, use func(wire.Object)) (appliedPos uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, err
	}

	err = h.remote.require(ctx, id, h.cfg.Self, position, func(f freshness) (err error) {
		appliedPos, err = h.attemptRead(ctx, k, id, position, f, use)
		return err
	})

	return appliedPos, err
}

// attemptRead is one attempt of ReadAt.
func (h *Host) attemptRead(ctx context.Context, k *wire.VariableKind, id wire.ID, after uint64, f freshness, use func(wire.Object)) (pos uint64, err error) {
	consistency := wire.ConsistencyOf(ctx)
	d, err := guaranteesOf(consistency, id)
	if err != nil {
		return 0, err
	}

	err = h.placer.runAtChosen(ctx, k, id, f, func(current *placement) error {
		read := func() (err error) {
			var stamps []wire.Stamp
			stamps, pos, err = h.readWithGuarantees(ctx, target{current, k, id}, d.withFreshness(f).forReplica(h.cfg.Self), after, func() error {
				return h.readHere(k, id, use)
			})
			d.recordStamps(id, stamps)

			if err == nil {
				d.noteServedBy(h.cfg.Self)
			}

			return err
		}

		// A cursor (wire.Tail, see watch_buffer.go) turns the read into a wait for the next changes. advanceCursor calls read
		// only if the watch buffer lacks the cursor's position.
		if consistency.Tail == nil {
			return read()
		}

		return advanceCursor(consistency.Tail, id, func(r request) (reply, error) {
			r.applied = after
			r.required = f.position
			return h.pollWithPending(ctx, target{current, k, id}, r, func() (reply, error) { return h.watchBuffers.poll(ctx, id, r, longPollTimeout) })
		}, read)
	}, func() (err error) {
		t := target{h.placement.Load(), k, id}
		served := false
		if consistency.Process != nil {
			pos, served, err = h.readForProcess(ctx, t, after, d.withFreshness(f), use)
		} else {
			pos, err = h.remote.read(ctx, id, after, f, use, h.cfg.Self, h.followedStamp(consistency, id)...)
		}

		if served {
			return err
		}

		// The copy here may lack the commit that the replica was waiting for.
		if f.isRequired || errors.Is(err, errStaleReplica) || ctx.Err() != nil && f.position > 0 {
			return err
		}

		// No replica has served the read. No write waits for a follower's copy, not even a write at the level All. The copy is
		// therefore acceptable only for a process, which runs again when the copy changes, and only if the process requires no
		// level and no session.
		if err != nil && consistency.Followed && !d.any() && consistency.Tail == nil && h.placement.Load().isFollowing(h.cfg.Self,
			id) && h.table.get(id) != nil && h.awaitRegion(ctx, k, id, d) == nil {
			if err := h.catchUpForProcess(ctx, t, d.forReplica(h.cfg.Self)); err != nil {
				return err
			}
			d.noteServedBy(h.cfg.Self)
			return h.readHere(k, id, use)
		}

		return err
	})

	return pos, err
}

// ReadCopy reads this silo's local copy, whether or not the silo is a replica. The copy includes every change of which local
// watchers were notified.
func (h *Host) ReadCopy(id wire.ID, use func(wire.Object)) error {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return err
	}
	return h.readHere(k, id, use)
}

// readHere calls use with the state on this silo, or with an empty one if there is none.
func (h *Host) readHere(k *wire.VariableKind, id wire.ID, use func(wire.Object)) error {
	switch v := h.table.get(id); {
	case v != nil:
		v.use(use)
	case h.table.err() != nil:
		return h.table.err()
	default:
		use(k.Lattice.New())
	}

	return nil
}

// followedStamp returns a stamp (see session.go) that identifies the state of the local copy, if a read must include every change of
// which local watchers were notified (wire.Consistency.Followed). The replica that answers may not be the one that sent the last
// change. If its hash differs, the stamp makes it fetch from this silo first. The stamp carries the current view, because a restored
// cluster would otherwise mistake it for a stamp from before the restore.
func (h *Host) followedStamp(consistency wire.Consistency, id wire.ID) []wire.Stamp {
	if !consistency.Followed || h.table.hasHash(id, 0) {
		return nil
	}

	s := wire.Stamp{Silo: uint64(nodeOf(h.cfg.Self)), Hash: h.table.hash(id)}
	if v := h.placement.Load().view; v != nil {
		s.View = v.Number
	}

	return []wire.Stamp{s}
}
