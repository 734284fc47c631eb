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

// What another silo lacks of a variable travels in one message while it is small. More than that is sent in pieces
// (exchange.give). Each piece is a delta, which the receiver logs before the next is sent. So neither side holds much more
// than the state itself. An interrupted transfer resumes, because the receiver's digest says what it has.
//
// A transfer begins when the machine says replica.Large, or when a silo asks for too much (since). A silo gets one variable
// at a time. peer.lacks lists those that wait, under replicator.mu, and the first is being sent. A goroutine runs for the
// peer while that list is not empty.

// wholeState is the size up to which a delta travels in one message.
const wholeState = 8 << 20

// maxWhole is how much of a variable goes to a silo in one message.
func (c *Config) maxWhole() int { return min(c.RepairLimit-overhead, wholeState) }

// sendInPieces begins to send a silo what it lacks of a variable, in the background. The caller holds mu.
func (rep *replicator) sendInPieces(p *peer, v *variable) {
	if rep.lifetime.over() {
		return
	}
	if p.awaits(v) {
		return
	}
	if p.lacks = append(p.lacks, v); len(p.lacks) == 1 {
		rep.lifetime.running.Go(func() { rep.sendAllInPieces(p) })
	}
}

// awaits says whether a variable is being sent to the peer in pieces, or will be.
func (p *peer) awaits(v *variable) bool {
	return slices.ContainsFunc(p.lacks, func(other *variable) bool { return other.id == v.id })
}

// sendAllInPieces sends a silo one variable after another, as long as it is up.
func (rep *replicator) sendAllInPieces(p *peer) {
	// next drops the variable done from the list, unless it is nil, and returns the one to send now.
	next := func(done *variable, err error) *variable {
		rep.mu.Lock()
		defer rep.mu.Unlock()
		if done != nil {
			p.lacks = p.lacks[1:]
			if err == nil { // else a later pass finds that it is still missing
				rep.step(replica.Brought{Key: done.id, Peer: nodeOf(p.silo)})
			}
		}
		if !p.up {
			p.lacks = nil
		}
		if len(p.lacks) == 0 {
			return nil
		}
		return p.lacks[0]
	}
	defer p.failing.Note(nil)
	for v := next(nil, nil); v != nil; {
		err := rep.exchange.give(rep.lifetime.ctx, p.silo, v)
		p.failing.Note(err)
		switch {
		case errors.Is(err, errPermanent):
			rep.cfg.Logger.Error("variable: it is too large for a message, and its pieces were refused", "variable", v.id.String(), "by", string(p.silo), "error", err)
		case err != nil:
			rep.cfg.Logger.Debug("variable: bringing it in pieces", "variable", v.id.String(), "to", string(p.silo), "error", err)
			if !backoff.Sleep(rep.lifetime.ctx, handOverPause) {
				return
			}
			// The failure may be temporary, so the same variable is tried again.
			v = next(nil, nil)
			continue
		}
		v = next(v, err)
	}
}

// since answers opSince with the delta that the asker's digest lacks. If that is too large for a message, since starts a
// transfer in pieces, and returns a wire.ErrNotExecuted. The asker repeats its request until the pieces have arrived, so
// this works also with builds that know no such transfers.
func (rep *replicator) since(from view.SiloID, id wire.ID, digest []byte) (reply, error) {
	v := rep.table.peek(id)
	if v == nil {
		return reply{}, nil
	}
	rep.mu.Lock()
	p := rep.peers[nodeOf(from)]
	coming := p != nil && p.awaits(v)
	rep.mu.Unlock()
	if !coming {
		delta, err := v.Since(digest)
		if err != nil {
			return reply{}, fmt.Errorf("variable %v: %w", id, err)
		}
		if p == nil || len(delta) <= rep.cfg.maxWhole() {
			return bounded(id, delta, rep.cfg.RepairLimit)
		}
		rep.mu.Lock()
		rep.sendInPieces(p, v)
		rep.mu.Unlock()
	}
	return reply{}, fmt.Errorf("variable %v: it is too large for a message and on its way in pieces: %w", id, wire.ErrNotExecuted)
}
