package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A push (commit.HandIn) brings a batch of a device's changes into the ledger. handleMessage (holds.go) starts servePush on a
// goroutine of its own, one at a time per device. Each change goes through the quotas (quota_push.go), a size check, the
// authorization hooks (push_authorize.go) and a check by the variable's replicas (push_validate.go).
//
// A change then has one of three outcomes. The ledger applies it. Or the ledger counts its refusal, which is final. Or it is left
// out, and the device resends it later. Pushes with groups take the path in push_groups.go.
//
// A sequence is the numbered changes that a device has made to one variable in one of its incarnations, which lasts from one opening
// of its database to the next. The ledger counts the processed changes of a sequence, and lists their refusals, in a receipt.

// pushTimeout is how long one push waits for the ledger. After that the device resends it.
const pushTimeout = 5 * time.Second

// servePush submits the changes of a device to the ledger, and sends the device the answer.
func (d *deviceSession) servePush(push *commit.HandIn, withTombstone bool) {
	var answer device.Message
	d.leftOut = nil
	d.pushStart = time.Now()
	propose := d.propose
	if push.HasGroup() {
		propose = d.proposeInOrder
	}

	result, err := propose(d.node.Session.Context(), *push)
	if err == nil {
		err = d.completeAnswer(&result)
	}
	if err == nil && withTombstone {
		answer.Tombstone, err = d.tombstone(push.Device, result.Pos)
	}

	d.node.activity.Count(time.Since(d.pushStart), err != nil)
	if err != nil {
		answer.Failed = err.Error()
	} else {
		answer.Handed = &result
	}

	d.holds.mu.Lock()
	for i, delta := range result.Deltas {
		if !d.allowed(delta.Variable) { // a counter's delta reveals what others have added
			result.Deltas[i].Bytes = nil
		}
	}
	d.pushing = false
	d.holds.mu.Unlock()

	d.send(session.Changes, &answer)
}

// tombstone returns what the ledger still knows of the device's incarnations whose receipts it has dropped, as of the position
// pos or later: how many changes of each sequence it had counted.
func (d *deviceSession) tombstone(device, pos uint64) (*commit.Tombstone, error) {
	if d.holds.config.Tombstone == nil {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(d.node.Session.Context(), pushTimeout)
	defer cancel()

	t, err := d.holds.config.Tombstone(ctx, commit.OwnerOf(d.node.Principal), device, pos)
	if err != nil {
		return nil, fmt.Errorf("the silo's replica of the ledger lags: %w", err)
	}

	return &t, nil
}

// propose authorizes a push without groups, and appends it to the ledger. A refused change is appended without its operation, so
// that the ledger counts the refusal. A change that has to wait is left out. The steps are:
//
//  1. Remove the changes that a quota delays.
//  2. Check the decoded size of the small changes. A large change is checked only when a rule looks at it or allows it.
//  3. Ask the hook about the first change of each variable (authorize). An error in pushAuth.decisions applies to all changes of
//     that variable.
//  4. Go through the changes in order, and collect them for an entry. If the hook of a change has read a variable that the
//     collected changes write, those changes go to the ledger first (appendEntry). So one push may need several entries.
func (d *deviceSession) propose(ctx context.Context, push commit.HandIn) (result commit.Handed, err error) {
	config := &d.holds.config
	var postponedAnswers []commit.Answered
	push.Changes, postponedAnswers = d.node.sessionQuota.filterPush(push)
	for _, a := range postponedAnswers {
		d.postponed.record(a.Variable, true)
	}

	changes, sizeErrs := push.Changes, map[int]error{} // by index, the result of each size check so far
	checkSize := func(i int) {
		if _, done := sizeErrs[i]; !done {
			sizeErrs[i] = d.checkDecodedSize(changes[i].Variable, changes[i].Op)
			if sizeErrs[i] != nil {
				device.MakeVoid(&changes[i]) // makes it a no-op, so that nothing decodes it
			}
		}
	}

	for i, c := range changes {
		if len(c.Op) <= maxSmallBody {
			checkSize(i)
		}
	}

	auth := d.authorize(ctx, push.Device, push.Changes)
	decisions := auth.decisions
	abandoned := d.abandonedSequences(push.Changes, decisions)

	// MayApply makes a change wait while some silo's build lacks a field that it writes. It decodes the change, so check
	// the decoded size first.
	mayApply := func(i int) error {
		checkSize(i)
		if decisions[changes[i].Variable] == nil && config.MayApply != nil {
			decisions[changes[i].Variable] = config.MayApply(changes[i].Variable, changes[i].Op)
		}
		return decisions[changes[i].Variable]
	}

	deferred := map[int]bool{} // large changes that will probably be refused, so their size check can wait
	for i, c := range changes {
		if len(c.Op) > maxSmallBody && auth.results[c.Variable].decision != nil {
			deferred[i] = true
		} else {
			_ = mayApply(i) // It records its result in decisions.
		}
	}

	bytes := 0
	push.Changes = make([]commit.Change, 0, len(changes))
	appendEntry := func() error {
		part, waiting, err := d.validateAndAppend(ctx, push)
		push.Changes, postponedAnswers = push.Changes[:0], append(postponedAnswers, waiting...)
		mergeResults(&result, part)
		return err
	}

	for i, c := range changes {
		if auth.dependsOnUncommitted(ctx, &c) {
			if err := appendEntry(); err != nil {
				return commit.Handed{}, err
			}
			auth.markCommitted()
		}

		decision := auth.decisionFor(ctx, &c)
		if decision == errPushOutOfTime {
			d.postponed.recordAll(changes[i:])
			break // the device resends the rest
		}

		if errors.Is(decision, errChangeTooLarge) {
			checkSize(i)
		} else if decision == nil && deferred[i] {
			decision = mayApply(i)
		}

		// Only the silo decides on refusals, so a refusal that the device has sent is dropped. A change that matches no case is
		// allowed.
		c.Refusal = 0
		c.Reason = ""
		switch {
		case abandoned[c.Sequence()] || errors.Is(decision, errDropped): // CauseInvalid, because earlier releases could not read a new commit.Cause
			c.Op, c.Refusal, c.Reason = nil, commit.CauseInvalid, device.ErrDropped.Error()
		case sizeErrs[i] != nil && (decision == nil || isRefusal(decision)):
			c.Op, c.Refusal, c.Reason = nil, commit.CauseInvalid, wire.WithoutFate(sizeErrs[i].Error())
		case decision == nil && device.Void(&c): // A no-op change stands for a change that the device has lost.
			c.Op, c.Refusal, c.Reason = nil, commit.CauseInvalid, device.ErrLost.Error()
		case isRefusal(decision):
			c.Op, c.Refusal, c.Reason = nil, commit.CauseDenied, receiptReason(decision)
		case decision != nil:
			postponedAnswers = append(postponedAnswers, commit.Answered{Sequence: c.Sequence(), Stop: commit.CauseLater, Reason: decision.Error()})
			continue
		case len(c.Op) > config.MaxMessage:
			c.Refusal, c.Reason = commit.CauseInvalid, fmt.Sprintf("it has %d bytes, and the limit is %d", len(c.Op), config.MaxMessage)
			c.Op = nil
		}

		c.Reason = wire.Cut(c.Reason, commit.MaxReason)

		// The push is full, and the device resends the rest. The first change always fits.
		bytes += c.Size()
		if bytes > config.MaxMessage && bytes > c.Size() {
			d.postponed.recordAll(changes[i:])
			break
		}

		push.Changes = append(push.Changes, c)
	}

	if err := appendEntry(); err != nil {
		return commit.Handed{}, err
	}

	answered := map[commit.Sequence]bool{} // these sequences need no CauseLater answer, because the device resends their remaining changes
	for _, a := range result.Sequences {
		answered[a.Sequence] = true
	}

	result.Sequences = append(result.Sequences, slices.DeleteFunc(postponedAnswers, func(a commit.Answered) bool { return answered[a.Sequence] })...)
	return result, nil
}

// errChangeTooLarge is part of the decision on a change that would decode to too much memory for a rule to look at it.
var errChangeTooLarge = errors.New("the change takes too much memory")

// checkDecodedSize returns an error if an operation would decode to too much memory. It counts nothing against the quota: a device that is
// told to wait would resend the same change forever.
func (d *deviceSession) checkDecodedSize(id wire.ID, op []byte) error {
	config := &d.holds.config
	return checkOperationSize(config.Kinds[id.Kind()], op, meter.For(config.MaxMessage))
}

// validateAndAppend lets replicas check the changes, and appends them to the ledger as one entry. It also returns the answers for
// the changes that it left out.
func (d *deviceSession) validateAndAppend(ctx context.Context, push commit.HandIn) (result commit.Handed, postponedAnswers []commit.Answered, err error) {
	push.Now = time.Now().UnixNano()
	postponedAnswers = d.validate(ctx, &push)
	faults.Pause("devices/push-admitted")
	result, err = d.append(ctx, push)
	return result, postponedAnswers, err
}

// append appends changes that replicas have checked to the ledger, as one entry.
func (d *deviceSession) append(ctx context.Context, push commit.HandIn) (result commit.Handed, err error) {
	if d.stoppedSequences != nil {
		push.Changes = d.stoppedSequences.withoutRefusals(push.Changes)
	}

	config := &d.holds.config
	push.Owner = commit.OwnerOf(d.node.Principal)
	if len(push.Changes) > 0 {
		ctx, cancel := context.WithTimeout(ctx, pushTimeout)
		defer cancel()

		entry := push

		// Hide refuses the changes of deleted variables, and replaces their names by hashes, so that the ledger never names
		// them. Reveal puts the names back into the answer.
		hidden := entry.Hide(config.Variables.IsDeleted)
		result, err = decodePushResult(config.Propose(ctx, commit.EncodeEntry(entry)))
		if err != nil {
			faults.Probe("devices/push-fails")
			d.recordChanges(push.Changes, commit.Handed{}, err)
			return commit.Handed{}, err
		}

		hidden.Reveal(&result)
		d.recordChanges(push.Changes, result, nil)
		d.node.sessionQuota.chargeWritten(push.Changes)
	}

	for _, s := range result.Sequences {
		config.Committed(s.Variable, result.Pos)
		d.node.written.add(s.Variable)
	}

	return result, nil
}

// mergeResults merges next, the ledger's answer to a later entry of the same push, into total. Each sequence keeps a single
// answer. If an earlier entry has stopped accepting the sequence's changes (Stop), that answer stands.
func mergeResults(total *commit.Handed, next commit.Handed) {
	total.Pos, total.Newest, total.Deltas = max(total.Pos, next.Pos), max(total.Newest, next.Newest), append(total.Deltas, next.Deltas...)
	earlier := len(total.Sequences)
	for _, a := range next.Sequences {
		i := slices.IndexFunc(total.Sequences[:earlier], func(o commit.Answered) bool { return o.Sequence == a.Sequence })
		if i < 0 {
			total.Sequences = append(total.Sequences, a)
		} else if first := &total.Sequences[i]; first.Stop == 0 {
			if a.Before > first.Receipt.Count { // a copy of the device or a peer pushed changes in the meantime, so Deltas lacks them
				first.Before = a.Before
			}

			refusals := slices.Clone(first.Receipt.Refusals) // Merge keeps only the last refusals, but an answer must list all of them
			for _, r := range a.Receipt.Refusals {
				r.First = max(r.First, first.Receipt.Count+1)
				if r.First <= r.Last {
					refusals = append(refusals, r)
				}
			}

			first.Receipt.Merge(a.Receipt)
			first.Receipt.Refusals = refusals
			first.Stop = a.Stop
			first.Reason = a.Reason
		}
	}
}

func decodePushResult(result []byte, err error) (commit.Handed, error) {
	if err != nil {
		return commit.Handed{}, err
	}

	results, err := commit.DecodeResults(result)
	switch {
	case err != nil:
		return commit.Handed{}, err
	case len(results) != 1:
		return commit.Handed{}, errors.New("the ledger has not answered the push")
	case results[0].Code != commit.Done:
		return commit.Handed{}, fmt.Errorf("the ledger has refused the push: %s", results[0].Reason)
	}

	return commit.DecodeHanded(results[0].Reply)
}
