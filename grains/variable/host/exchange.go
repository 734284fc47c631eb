package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the steps by which two silos synchronise one variable while a caller waits. To pull, pullFrom compares hashes,
// sends a digest, and logs the delta that comes back. To push, sendMissing asks for the other silo's digest, and sends the
// missing changes in chunks, which the receiver passes to logDelta. Levels, sessions, the handover, checksum audits and the borrowing
// of rights to bounded counters are built on these steps. They run on the caller's goroutine. When they return, the transferred delta
// is durable at its receiver.

// exchange compares single variables with another silo and transfers the difference, using requests. Its callers wait for the
// result. The replicator does the same for all variables in the background, where no caller can wait for it.
type exchange struct {
	cfg       *Config
	placement *placementPointer
	table     *table
	queue     *queue

	remote *Client
	bulk   *Client // for large transfers

	epoch   viewRange  // set only in the copy of the exchange that sends the requests for a level
	applied uint64     // set only in the copy that fetchCommitted uses: the other silo first applies the ledger up to here
	grant   view.Grant // set only in the copy that catchUpForProcess uses: the other silo then refuses older fencing tokens
}

// pullFrom fetches and logs the changes to a variable that another silo has and this silo lacks. hash is the hash of the local
// state, and equal reports whether the other silo has the same. For a level above One, the other silo must serve the variable as
// a replica. It refuses if it has lost a state that one of a session's stamps identifies (see session.go).
func (x *exchange) pullFrom(ctx context.Context, t target, silo view.SiloID, level wire.Level, hash uint64, stamps ...wire.Stamp) (equal bool, err error) {
	answer, err := x.pullWithReply(ctx, t, silo, level, hash, stamps...)
	return err == nil && !answer.more, err
}

// pullWithReply is like pullFrom, but returns the silo's reply to opCompareHash.
func (x *exchange) pullWithReply(ctx context.Context, t target, silo view.SiloID, level wire.Level, hash uint64, stamps ...wire.Stamp) (reply, error) {
	r := request{
		op:         opCompareHash,
		kind:       t.id.Kind(),
		key:        t.id.Key(),
		hash:       hash,
		applied:    x.applied,
		guarantees: guarantees{level: level, stamps: stamps, grant: x.grant},
	}

	answer, err := x.remote.ask(ctx, silo, x.epoch.encode(r))
	// answer.more means that the silo has a different hash. Only then is the digest computed.
	if err != nil || !answer.more {
		return answer, err
	}

	r = request{op: opSince, kind: r.kind, key: r.key}
	if v := x.table.get(t.id); v != nil {
		r.body = v.Digest()
	}

	delta, err := x.bulk.ask(ctx, silo, r.append(nil))
	if err != nil {
		return answer, err
	}

	return answer, x.logDelta(ctx, silo, t.kind, t.id, delta.body)
}

// maxRelayBytes is the size up to which a delta from another replica is relayed to the remaining replicas. The delta may be a
// write whose sender is about to crash.
const maxRelayBytes = 4 << 10

// logDelta logs a delta from another silo, and waits for the disk. The delta is then sent to the other replicas as if it were
// written here. The exception is a large delta from a silo that stays a replica, because that silo sends it to them itself.
func (x *exchange) logDelta(ctx context.Context, from view.SiloID, k *wire.VariableKind, id wire.ID, delta []byte) error {
	if err := CheckID(id); err != nil {
		return err
	}

	hasChanges, err := checkDelta(k.Lattice, delta)
	if err != nil || !hasChanges {
		return err
	}

	placement := x.placement.Load()
	sender, _ := memberOf(placement.view, from)

	// handoverDue wakes the handover if the variable belongs elsewhere. noRelay prevents the delta from being relayed.
	e := &entry{variable: x.table.getOrCreate(id, k.Lattice), delta: bytes.Clone(delta), done: make(chan error, 1), handoverDue: !placement.holds(k, id),
		noRelay: len(delta) > maxRelayBytes && sender.State == view.Active && isReplica(placement.view, k, id, from)}

	// The sender has omitted the changes that were already visible here. They may still be waiting for the disk, in the queue's
	// bulk list.
	earlier, err := x.queue.putBulkBarrier()
	if err != nil {
		return err
	}
	if err := x.queue.put(e, false); err != nil {
		return err
	}

	return firstError(x.queue.wait(ctx, e), x.queue.wait(ctx, earlier))
}

// syncTo returns once a silo has logged the local states of the given variables. It sends their hashes (opDiffer), and then the
// missing changes of the variables that differ.
func (x *exchange) syncTo(ctx context.Context, silo view.SiloID, kind string, keys []string) error {
	r := request{op: opDiffer, kind: kind}
	for _, key := range keys {
		r.items = append(r.items, item{key: key, hash: x.table.hash(wire.NewID(kind, key))})
	}

	answer, err := x.bulk.ask(ctx, silo, x.epoch.encode(r))
	if err != nil || len(answer.items) == 0 {
		return err
	}

	decodeErr := answer.items.each(func(i item) {
		if v := x.table.peek(wire.NewID(kind, i.key)); v != nil && err == nil {
			err = x.sendMissing(ctx, silo, v)
		}
	})

	err = firstError(err, decodeErr, x.table.err())
	if err != nil {
		return err
	}

	// The changes that the silo already had, and that were therefore not sent, may not be durable there yet.
	return x.awaitDisk(ctx, silo, kind)
}

// awaitDisk returns once everything that a silo has joined is durable there. It sends an empty opDiffer, which the silo answers
// only then. A frozen silo, which is in the last phase of leaving (departure.go), refuses.
func (x *exchange) awaitDisk(ctx context.Context, silo view.SiloID, kind string) error {
	_, err := x.bulk.ask(ctx, silo, x.epoch.encode(request{op: opDiffer, kind: kind}))
	return err
}

// serveDiffer answers opDiffer, once all states that it has compared are durable.
func (x *exchange) serveDiffer(ctx context.Context, r request) (answer reply, err error) {
	for _, i := range r.items {
		if !x.table.hasHash(wire.NewID(r.kind, i.key), i.hash) {
			answer.items = answer.items.with(item{key: i.key})
		}
	}

	err = x.queue.awaitDurable(ctx)
	if err == nil && len(r.items) == 0 {
		err = x.checkReliable()
	}

	return answer, err
}

// checkReliable returns an error if the caller of awaitDisk must not rely on this silo's copies, because the store may be removed
// without another handover. That is the case once the silo is frozen. It is also the case after a restart, until the new
// incarnation is a member, because the cluster still relies on the handover of the previous incarnation.
func (x *exchange) checkReliable() error {
	if x.queue.frozen.Load() && !faults.Is(faults.Frozen) {
		faults.Pause("variables/handover-refused")
		return errFrozen
	}

	if own, _ := memberOf(x.placement.Load().view, x.cfg.Self); own.Incarnation < x.cfg.Incarnation {
		return fmt.Errorf("silo %s has not joined the cluster yet: %w", x.cfg.Self, errOtherEpoch)
	}

	return nil
}

// sendMissing sends a silo the changes to a variable that it lacks, and waits until it has logged them.
func (x *exchange) sendMissing(ctx context.Context, dest view.SiloID, v *variable) error {
	r := request{op: opDigest, kind: v.id.Kind(), key: v.id.Key()}
	digest, err := x.bulk.ask(ctx, dest, r.append(nil))
	if err != nil {
		return markPermanent(err)
	}

	return x.sendSince(ctx, dest, v, digest.body)
}

// sendSince sends a silo the changes to a variable that a digest lacks, and waits until it has logged them.
func (x *exchange) sendSince(ctx context.Context, dest view.SiloID, v *variable, digest []byte) error {
	// Pieces computes those changes, and splits them into chunks.
	chunks, err := v.Pieces(digest, x.cfg.Limit-messageOverhead)
	if err != nil {
		return fmt.Errorf("%w: its digest: %w", errPermanent, err)
	}

	r := request{op: opSendDelta, kind: v.id.Kind(), key: v.id.Key()}
	for r.body = range chunks {
		if limit := x.cfg.RepairLimit - messageOverhead; len(r.body) > limit { // a chunk that cannot be split further
			return fmt.Errorf("%w: %d bytes, the limit of a message is %d: %w", errPermanent, len(r.body), limit, wire.ErrTooLarge)
		}
		if _, err := x.bulk.ask(ctx, dest, r.append(nil)); err != nil {
			return markPermanent(err)
		}
	}

	return nil
}

// errPermanent is wrapped by the transfer failures that a retry would not fix.
var errPermanent = errors.New("the transfer cannot succeed")

// markPermanent wraps a refusal in errPermanent, unless the other silo merely has a different view or has not answered.
func markPermanent(err error) error {
	if isErrorReply(err) && !errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown) {
		return fmt.Errorf("%w: %w", errPermanent, err)
	}
	return err
}

// timeoutTransport bounds the time of each request. A transfer of many requests has no bound.
type timeoutTransport struct{ Transport }

// bulkRequestTimeout is longer than the largest message takes over a slow link.
const bulkRequestTimeout = 2 * time.Minute

func (p timeoutTransport) Request(ctx context.Context, dest view.SiloID, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, bulkRequestTimeout)
	defer cancel()
	return p.Transport.Request(ctx, dest, payload)
}
