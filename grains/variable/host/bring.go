package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What another silo lacks of a variable travels whole while it is small. More than that is brought in pieces, each of
// which is a delta that the other side logs before the next is sent. So neither side holds much more than the state
// itself, and a transfer that was cut goes on where it was: the other side's digest says what it has. One silo is
// brought one variable at a time.

// wholeState is the size up to which a delta travels in one message.
const wholeState = 8 << 20

// whole is how much of a variable goes to a silo in one message.
func (h *Host) whole() int { return min(h.cfg.RepairLimit-slack, wholeState) }

// bring has a silo brought what it lacks of a variable. The caller holds mu.
func (h *Host) bring(p *peer, v *variable) {
	select {
	case <-h.ended:
		return
	default:
	}
	if p.awaits(v) {
		return
	}
	if p.lacks = append(p.lacks, v); len(p.lacks) == 1 {
		h.running.Go(func() { h.bringAll(p) })
	}
}

// awaits says whether a silo is being brought a variable, or will be.
func (p *peer) awaits(v *variable) bool {
	return slices.ContainsFunc(p.lacks, func(other *variable) bool { return other.id == v.id })
}

// bringAll brings a silo one variable after another, as long as it is up.
func (h *Host) bringAll(p *peer) {
	next := func(done *variable, err error) *variable {
		h.mu.Lock()
		defer h.mu.Unlock()
		if done != nil {
			p.lacks = p.lacks[1:]
			if err == nil { // else a later pass finds that it is still missing
				h.step(replica.Brought{Key: done.id, Peer: nodeOf(p.silo)})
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
	defer p.bringing.Note(nil)
	for v := next(nil, nil); v != nil; {
		err := h.give(h.life, p.silo, v)
		p.bringing.Note(err)
		switch {
		case errors.Is(err, errNeverTaken):
			h.logger.Error("variable: it is too large for a message, and its pieces were refused", "variable", v.id.String(), "by", string(p.silo), "error", err)
		case err != nil:
			h.logger.Debug("variable: bringing it in pieces", "variable", v.id.String(), "to", string(p.silo), "error", err)
			if !backoff.Sleep(h.life, handOverPause) {
				return
			}
			v = next(nil, nil)
			continue
		}
		v = next(v, err)
	}
}

// give has a silo log what it lacks of a variable.
func (h *Host) give(ctx context.Context, to view.SiloID, v *variable) error {
	r := request{op: opDigest, kind: v.id.Kind(), key: v.id.Key()}
	digest, err := h.bulk.ask(ctx, to, r.append(nil))
	if err != nil {
		return never(err)
	}
	return h.giveSince(ctx, to, v, digest.body)
}

// giveSince has a silo log what a digest lacks of a variable.
func (h *Host) giveSince(ctx context.Context, to view.SiloID, v *variable, digest []byte) error {
	pieces, err := v.Pieces(digest, h.cfg.Limit-slack)
	if err != nil {
		return fmt.Errorf("%w: its digest: %w", errNeverTaken, err)
	}
	r := request{op: opTake, kind: v.id.Kind(), key: v.id.Key()}
	for r.body = range pieces {
		if limit := h.cfg.RepairLimit - slack; len(r.body) > limit { // one that cannot be divided
			return fmt.Errorf("%w: %d bytes, the limit of a message is %d: %w", errNeverTaken, len(r.body), limit, wire.ErrTooLarge)
		}
		if _, err := h.bulk.ask(ctx, to, r.append(nil)); err != nil {
			return never(err)
		}
	}
	return nil
}

// patient bounds each request by itself, and not what is made of many: that takes as long as it takes.
type patient struct{ Transport }

// answerTime is longer than the largest message takes over a slow link.
const answerTime = 2 * time.Minute

func (p patient) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return p.Transport.Request(ctx, to, payload)
}
