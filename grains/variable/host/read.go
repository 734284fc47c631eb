package host

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller on this silo reads the nearest replica, which may be this one. pagedread.go has the reads from other nodes.

// Read calls use with the variable's object if this silo is a replica, and with a copy of the nearest
// replica's otherwise. use must not keep or change the object, nor call the host; the variable is locked
// meanwhile. When no replica can be reached, a process (wire.Consistency.Followed) reads the copy that this silo keeps
// because it follows the kind, however old that is. Other callers get an error.
func (h *Host) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	_, err := h.ReadAt(ctx, id, 0, use)
	return err
}

// ReadAt is Read for an atomic block. The replica first waits a moment until it shows the ledger up to the position after.
// at is the position that it does show, which may be lower.
func (h *Host) ReadAt(ctx context.Context, id wire.ID, after uint64, use func(wire.Object)) (at uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, err
	}

	err = h.afterCause(ctx, id, causeOf(ctx), func(cause uint64) error {
		return h.remote.observe(ctx, id, h.cfg.Self, cause, func(f freshness) (err error) {
			at, err = h.readOnce(ctx, k, id, after, f, use)
			return err
		})
	})

	return at, err
}

// ReadAtLeast is ReadAt at a replica that has reached the position. It looks for one until ctx ends. The position must be
// one that the leader has reported since the caller's work began, so that it includes the cause of that work.
func (h *Host) ReadAtLeast(ctx context.Context, id wire.ID, position uint64, use func(wire.Object)) (at uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, err
	}

	err = h.remote.require(ctx, id, h.cfg.Self, position, func(f freshness) (err error) {
		at, err = h.readOnce(ctx, k, id, position, f, use)
		return err
	})

	return at, err
}

// readOnce is one attempt of ReadAt.
func (h *Host) readOnce(ctx context.Context, k *wire.VariableKind, id wire.ID, after uint64, f freshness, use func(wire.Object)) (at uint64, err error) {
	how := wire.ConsistencyOf(ctx)
	d, err := demandsOf(how, id)
	if err != nil {
		return 0, err
	}

	err = h.placer.chosen(ctx, k, id, f, func(by *placement) error {
		read := func() (err error) {
			var stamps []wire.Stamp
			stamps, at, err = h.readAs(ctx, target{by, k, id}, d.with(f).at(h.cfg.Self), after, func() error { return h.readHere(k, id, use) })
			d.served(id, stamps)
			if err == nil {
				d.servedBy(h.cfg.Self)
			}
			return err
		}
		// A Tail turns the read into a wait for the next novelties. advance calls read only if the trail lacks the Tail's
		// position.
		if how.Tail == nil {
			return read()
		}
		return advance(how.Tail, id, func(r request) (reply, error) {
			r.applied = after
			r.required = f.position
			return h.tailAt(ctx, target{by, k, id}, r, func() (reply, error) { return h.trails.tail(ctx, id, r, tailTime) })
		}, read)
	}, func() (err error) {
		t, served := target{h.placement.Load(), k, id}, false
		if how.Process != nil {
			at, served, err = h.readForProcess(ctx, t, after, d.with(f), use)
		} else {
			at, err = h.remote.read(ctx, id, after, f, use, h.cfg.Self, h.followedStamp(how, id)...)
		}
		if served {
			return err
		}
		// The copy here may lack the commit that the replica was waiting for.
		if f.ofCause || errors.Is(err, errStaleReplica) || ctx.Err() != nil && f.position > 0 {
			return err
		}
		// No replica has served the read. No write waits for a follower's copy, not even one at the level All. So the copy will
		// only do for a process, which runs again when the copy changes, and only if it demands no level and no session.
		if err != nil && how.Followed && !d.any() && how.Tail == nil && h.placement.Load().isFollowing(h.cfg.Self, id) && h.table.get(id) != nil && h.awaitRegion(ctx, k, id, d) == nil {
			if err := h.catchUpForProcess(ctx, t, d.at(h.cfg.Self)); err != nil {
				return err
			}
			d.servedBy(h.cfg.Self)
			return h.readHere(k, id, use)
		}
		return err
	})
	return at, err
}

// ReadCopy is Read of what this silo holds, replica or not. It shows all that watchers here were told.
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

// followedStamp returns the stamp of the copy here, if a read must show all that watchers here were told (how.Followed). The
// replica that answers may not be the one that brought the last change. If it has another hash, the stamp makes it fetch
// from this silo first. The stamp names the present view, or a restored cluster would take it for one from before the restore.
func (h *Host) followedStamp(how wire.Consistency, id wire.ID) []wire.Stamp {
	if !how.Followed || h.table.has(id, 0) {
		return nil
	}
	s := wire.Stamp{Silo: uint64(nodeOf(h.cfg.Self)), Hash: h.table.hash(id)}
	if v := h.placement.Load().view; v != nil {
		s.View = v.Number
	}
	return []wire.Stamp{s}
}
