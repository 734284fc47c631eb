package host

import (
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The changes to a variable that another silo lacks are sent in one message if they are small, and otherwise in chunks
// (exchange.sendMissing). Each chunk is a delta, which the receiver logs before the next is sent, so neither side needs much more
// memory than the state itself. An interrupted transfer resumes where it stopped, because the receiver's digest describes what it
// already has.
//
// A transfer begins when the replication state machine emits replica.Large, or when a silo requests a delta that is too large (serveSince). A
// silo receives one variable at a time. peer.transfers, which replicator.mu guards, lists the pending variables, and the first of
// them is being sent. A goroutine runs for the peer while that list is not empty.

// maxUnsplitBytes is the size up to which a delta is sent in one message.
const maxUnsplitBytes = 8 << 20

// maxUnsplit returns how many bytes of a variable are sent to a silo in one message.
func (c *Config) maxUnsplit() int { return min(c.RepairLimit-messageOverhead, maxUnsplitBytes) }

// sendInChunks starts a background transfer of the changes to a variable that a silo lacks. The caller holds mu.
func (rep *replicator) sendInChunks(p *peer, v *variable) {
	if rep.lifetime.hasEnded() {
		return
	}
	if p.isTransferring(v) {
		return
	}

	p.transfers = append(p.transfers, v)
	if len(p.transfers) == 1 {
		rep.lifetime.running.Go(func() { rep.sendAllInChunks(p) })
	}
}

// isTransferring reports whether a variable is being sent to the peer in chunks, or will be.
func (p *peer) isTransferring(v *variable) bool {
	return slices.ContainsFunc(p.transfers, func(other *variable) bool { return other.id == v.id })
}

// sendAllInChunks sends a silo one variable after another, as long as it is up.
func (rep *replicator) sendAllInChunks(p *peer) {
	// next removes the variable done from the list, unless done is nil, and returns the variable to send next. replica.Brought
	// tells the state machine that the transfer is complete.
	next := func(done *variable, err error) *variable {
		rep.mu.Lock()
		defer rep.mu.Unlock()

		if done != nil {
			p.transfers = p.transfers[1:]
			if err == nil { // otherwise a later comparison finds that it is still missing
				rep.step(replica.Brought{Key: done.id, Peer: nodeOf(p.silo)})
			}
		}

		if !p.up {
			p.transfers = nil
		}

		if len(p.transfers) == 0 {
			return nil
		}

		return p.transfers[0]
	}
	defer p.failing.Note(nil)

	for v := next(nil, nil); v != nil; {
		err := rep.exchange.sendMissing(rep.lifetime.ctx, p.silo, v)
		p.failing.Note(err)

		switch {
		case errors.Is(err, errPermanent):
			rep.cfg.Logger.Error("variable: it is too large for a message, and its chunks were refused",
				"variable", v.id.String(), "by", string(p.silo), "error", err)
		case err != nil:
			rep.cfg.Logger.Debug("variable: sending it in chunks", "variable", v.id.String(), "to", string(p.silo), "error", err)
			if !backoff.Sleep(rep.lifetime.ctx, handoverRetryDelay) {
				return
			}

			// The failure may be temporary, so the same variable is tried again.
			v = next(nil, nil)
			continue
		}

		v = next(v, err)
	}
}

// serveSince answers opSince with the delta that the requester's digest lacks. If the delta is too large for a message, it starts
// a chunked transfer, and returns a wire.ErrNotExecuted. The requester retries until the chunks have arrived, so this also
// works with builds that do not know such transfers.
func (rep *replicator) serveSince(from view.SiloID, id wire.ID, digest []byte) (reply, error) {
	v := rep.table.peek(id)
	if v == nil {
		return reply{}, nil
	}

	rep.mu.Lock()
	p := rep.peers[nodeOf(from)]
	inProgress := p != nil && p.isTransferring(v)
	rep.mu.Unlock()

	if !inProgress {
		delta, err := v.Since(digest)
		if err != nil {
			return reply{}, fmt.Errorf("variable %v: %w", id, err)
		}
		if p == nil || len(delta) <= rep.cfg.maxUnsplit() {
			return boundedReply(id, delta, rep.cfg.RepairLimit)
		}

		rep.mu.Lock()
		rep.sendInChunks(p, v)
		rep.mu.Unlock()
	}

	return reply{}, fmt.Errorf("variable %v: it is too large for a message and is being sent in chunks: %w", id, wire.ErrNotExecuted)
}
