package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// exchange compares single variables with another silo and transfers the difference, by requests. Its callers wait for the result.
// The replicator does the same for all variables in the background, where nobody can wait for it.
type exchange struct {
	cfg       *Config
	placement *placementPointer
	table     *table
	queue     *queue

	remote *Client
	bulk   *Client // for what is large
}

// consult logs what another silo has more of a variable, unless its state has that hash. For a level above One the silo must
// count as a replica. It refuses if it has lost the state of a stamp.
func (x *exchange) consult(ctx context.Context, t target, silo view.SiloID, level wire.Level, hash uint64, stamps ...wire.Stamp) (equal bool, err error) {
	r := request{op: opConsult, kind: t.id.Kind(), key: t.id.Key(), hash: hash, demands: demands{level: level, stamps: stamps}}
	answer, err := x.remote.ask(ctx, silo, r.append(nil))
	if err != nil || !answer.more {
		return err == nil, err
	}
	r = request{op: opSince, kind: r.kind, key: r.key}
	if v := x.table.get(t.id); v != nil {
		r.body = v.Digest()
	}
	if answer, err = x.bulk.ask(ctx, silo, r.append(nil)); err != nil {
		return false, err
	}
	return false, x.take(ctx, silo, t.kind, t.id, answer.body)
}

// relayBytes is the size up to which a delta of another replica is passed on. It may be a write whose sender dies next.
const relayBytes = 4 << 10

// take logs what another silo brings. What a former replica hands over, or one that leaves, is shared as if it was
// written here; one that stays a replica brings large deltas to the others itself.
func (x *exchange) take(ctx context.Context, from view.SiloID, k *wire.VariableKind, id wire.ID, delta []byte) error {
	if err := CheckID(id); err != nil {
		return err
	}
	changes, err := check(k.Lattice, delta)
	if err != nil || !changes {
		return err
	}
	at := x.placement.Load()
	sender, _ := memberOf(at.view, from)
	e := &entry{variable: x.table.make(id, k.Lattice), delta: bytes.Clone(delta), done: make(chan error, 1), displaced: !at.holds(k, id),
		noRelay: len(delta) > relayBytes && sender.State == view.Active && isReplica(at.view, k, id, from)}
	if err := x.queue.put(e, false); err != nil {
		return err
	}
	return x.queue.wait(ctx, e)
}

// equalise returns when a silo has logged all that some variables hold here.
func (x *exchange) equalise(ctx context.Context, silo view.SiloID, kind string, keys []string) error {
	r := request{op: opDiffer, kind: kind}
	for _, key := range keys {
		r.items = append(r.items, item{key: key, hash: x.table.hash(wire.NewID(kind, key))})
	}
	answer, err := x.bulk.ask(ctx, silo, r.append(nil))
	if err != nil || len(answer.items) == 0 {
		return err
	}
	unreadable := answer.items.each(func(i item) {
		if v := x.table.peek(wire.NewID(kind, i.key)); v != nil && err == nil {
			err = x.give(ctx, silo, v)
		}
	})
	if err = firstOf(err, unreadable, x.table.err()); err != nil {
		return err
	}
	// What it had already, and was not given, may still wait for its disk.
	_, err = x.bulk.ask(ctx, silo, request{op: opDiffer, kind: kind}.append(nil))
	return err
}

// differing answers opDiffer, once all is durable that it has compared.
func (x *exchange) differing(ctx context.Context, r request) (answer reply, err error) {
	for _, i := range r.items {
		if !x.table.has(wire.NewID(r.kind, i.key), i.hash) {
			answer.items = answer.items.with(item{key: i.key})
		}
	}
	return answer, x.queue.durable(ctx)
}

// give has a silo log what it lacks of a variable.
func (x *exchange) give(ctx context.Context, to view.SiloID, v *variable) error {
	r := request{op: opDigest, kind: v.id.Kind(), key: v.id.Key()}
	digest, err := x.bulk.ask(ctx, to, r.append(nil))
	if err != nil {
		return markPermanent(err)
	}
	return x.giveSince(ctx, to, v, digest.body)
}

// giveSince has a silo log what a digest lacks of a variable.
func (x *exchange) giveSince(ctx context.Context, to view.SiloID, v *variable, digest []byte) error {
	pieces, err := v.Pieces(digest, x.cfg.Limit-slack)
	if err != nil {
		return fmt.Errorf("%w: its digest: %w", errPermanent, err)
	}
	r := request{op: opTake, kind: v.id.Kind(), key: v.id.Key()}
	for r.body = range pieces {
		if limit := x.cfg.RepairLimit - slack; len(r.body) > limit { // one that cannot be divided
			return fmt.Errorf("%w: %d bytes, the limit of a message is %d: %w", errPermanent, len(r.body), limit, wire.ErrTooLarge)
		}
		if _, err := x.bulk.ask(ctx, to, r.append(nil)); err != nil {
			return markPermanent(err)
		}
	}
	return nil
}

// errPermanent is wrapped by the failures of a transfer that another try would repeat.
var errPermanent = errors.New("it cannot be")

// markPermanent wraps a refusal in errPermanent, unless the other silo only has another view or has not answered.
func markPermanent(err error) error {
	if answered(err) && !errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown) {
		return fmt.Errorf("%w: %w", errPermanent, err)
	}
	return err
}

// timeoutTransport bounds the time of each request. A transfer of many requests has no bound.
type timeoutTransport struct{ Transport }

// answerTime is longer than the largest message takes over a slow link.
const answerTime = 2 * time.Minute

func (p timeoutTransport) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return p.Transport.Request(ctx, to, payload)
}
