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

// A hand-in brings a batch of a device's changes into the ledger. handleMessage (holds.go) starts handIn on a goroutine of
// its own, one at a time for each device. Each change passes the quotas (quota_handin.go), weighing, the hooks
// (handin_authorize.go) and a check by the variable's replicas (handin_admit.go).
//
// A change then has one of three ends. The ledger applies it. Or the ledger counts its refusal, which is final. Or it is
// left out, and the device sends it again later. Hand-ins with groups take the path in handin_groups.go.

// handInTime is how long one hand-in waits for the ledger. The device then sends it again.
const handInTime = 5 * time.Second

// handIn has the ledger apply the changes of a device, and answers it.
func (d *holder) handIn(h *commit.HandIn, withTombstone bool) {
	var answer device.Message
	d.leftOut = nil
	d.began = time.Now()
	propose := d.propose
	if h.HasGroup() {
		propose = d.proposeInOrder
	}

	handed, err := propose(d.guest.Session.Context(), *h)
	if err == nil {
		err = d.completeAnswer(&handed)
	}
	if err == nil && withTombstone {
		answer.Tombstone, err = d.tombstone(h.Device, handed.Pos)
	}

	d.guest.activity.Count(time.Since(d.began), err != nil)
	if err != nil {
		answer.Failed = err.Error()
	} else {
		answer.Handed = &handed
	}

	d.holds.mu.Lock()
	for i, one := range handed.Deltas {
		if !d.allowed(one.Variable) { // a counter's delta has what others have added
			handed.Deltas[i].Bytes = nil
		}
	}
	d.handing = false
	d.holds.mu.Unlock()

	d.send(session.Changes, &answer)
}

// tombstone returns what the ledger still knows of the device's forgotten openings, as of pos or later: how many changes it
// had counted of each sequence.
func (d *holder) tombstone(device, pos uint64) (*commit.Tombstone, error) {
	if d.holds.config.Tombstone == nil {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(d.guest.Session.Context(), handInTime)
	defer cancel()

	t, err := d.holds.config.Tombstone(ctx, commit.OwnerOf(d.guest.Principal), device, pos)
	if err != nil {
		return nil, fmt.Errorf("the silo's replica of the ledger lags: %w", err)
	}

	return &t, nil
}

// propose authorizes a hand-in without groups, and appends it to the ledger. A refused change goes there without its
// operation, so that the ledger counts the refusal. A change that has to wait is left out. The steps:
//
//  1. Take out the changes that a quota holds up.
//  2. Weigh the light changes. A large one is weighed only when a rule looks at it, or allows it.
//  3. Ask the hook about the first change of each variable (authorize). An error in verdicts holds for all its changes.
//  4. Go through the changes in order, and collect them for an entry. If the hook of a change has read a variable that collected
//     changes write, these go to the ledger first (enter). So one hand-in may take several entries.
func (d *holder) propose(ctx context.Context, h commit.HandIn) (handed commit.Handed, err error) {
	config := &d.holds.config
	var later []commit.Answered
	h.Changes, later = d.guest.sessionQuota.handIn(h)
	for _, a := range later {
		d.postponed.note(a.Variable, true)
	}

	all, heavy := h.Changes, map[int]error{} // by index, the result of each weighing so far
	weigh := func(i int) {
		if _, done := heavy[i]; !done {
			heavy[i] = d.weigh(all[i].Variable, all[i].Op)
			if heavy[i] != nil {
				device.MakeVoid(&all[i]) // so nobody decodes it
			}
		}
	}

	for i, c := range all {
		if len(c.Op) <= lightBody {
			weigh(i)
		}
	}

	judged := d.authorize(ctx, h.Device, h.Changes)
	verdicts := judged.verdicts
	abandoned := d.abandoned(h.Changes, verdicts)

	// MayApply makes a change wait while some silo's build lacks a field that it writes. It decodes the change, so weigh
	// first.
	mayApply := func(i int) error {
		weigh(i)
		if verdicts[all[i].Variable] == nil && config.MayApply != nil {
			verdicts[all[i].Variable] = config.MayApply(all[i].Variable, all[i].Op)
		}
		return verdicts[all[i].Variable]
	}

	deferred := map[int]bool{} // large changes that will probably be refused, so weighing them can wait
	for i, c := range all {
		if len(c.Op) > lightBody && judged.found[c.Variable].verdict != nil {
			deferred[i] = true
		} else {
			_ = mayApply(i) // It notes its result in verdicts.
		}
	}

	bytes := 0
	h.Changes = make([]commit.Change, 0, len(all))
	enter := func() error {
		part, waiting, err := d.admitAndAppend(ctx, h)
		h.Changes, later = h.Changes[:0], append(later, waiting...)
		join(&handed, part)
		return err
	}

	for i, c := range all {
		if judged.follows(ctx, &c) {
			if err := enter(); err != nil {
				return commit.Handed{}, err
			}
			judged.entered()
		}

		verdict := judged.of(ctx, &c)
		if verdict == errNoTime {
			d.postponed.noteAll(all[i:])
			break // the device sends the rest again
		}

		if errors.Is(verdict, errWeighed) {
			weigh(i)
		} else if verdict == nil && deferred[i] {
			verdict = mayApply(i)
		}

		// The silo decides on refusals: one that the device has sent is dropped. A change that fits no case is allowed.
		c.Refusal = 0
		c.Reason = ""
		switch {
		case abandoned[c.Sequence()] || errors.Is(verdict, errDropped): // earlier releases cannot read a new cause
			c.Op, c.Refusal, c.Reason = nil, commit.CauseInvalid, device.ErrDropped.Error()
		case heavy[i] != nil && (verdict == nil || refuses(verdict)):
			c.Op, c.Refusal, c.Reason = nil, commit.CauseInvalid, wire.WithoutFate(heavy[i].Error())
		// It stands for a change that the device has lost.
		case verdict == nil && device.Void(&c):
			c.Op, c.Refusal, c.Reason = nil, commit.CauseInvalid, device.ErrLost.Error()
		case refuses(verdict):
			c.Op, c.Refusal, c.Reason = nil, commit.CauseDenied, keptReason(verdict)
		case verdict != nil:
			later = append(later, commit.Answered{Sequence: c.Sequence(), Stop: commit.CauseLater, Reason: verdict.Error()})
			continue
		case len(c.Op) > config.MaxMessage:
			c.Refusal, c.Reason = commit.CauseInvalid, fmt.Sprintf("it has %d bytes, and the limit is %d", len(c.Op), config.MaxMessage)
			c.Op = nil
		}

		c.Reason = wire.Cut(c.Reason, commit.MaxReason)

		// The hand-in is full, and the device sends the rest again. The first change always fits.
		bytes += c.Size()
		if bytes > config.MaxMessage && bytes > c.Size() {
			d.postponed.noteAll(all[i:])
			break
		}

		h.Changes = append(h.Changes, c)
	}

	if err := enter(); err != nil {
		return commit.Handed{}, err
	}

	answered := map[commit.Sequence]bool{} // these need no answer that says "later": the device sends their rest again
	for _, a := range handed.Sequences {
		answered[a.Sequence] = true
	}

	handed.Sequences = append(handed.Sequences, slices.DeleteFunc(later, func(a commit.Answered) bool { return answered[a.Sequence] })...)
	return handed, nil
}

// errWeighed is in the verdict on a change that was too heavy for a rule to look at.
var errWeighed = errors.New("the change takes too much memory")

// weigh returns an error if an operation would decode to too much memory. It counts nothing against the quota: a device that
// is told to wait would send the same again for ever.
func (d *holder) weigh(id wire.ID, op []byte) error {
	config := &d.holds.config
	return weighOperation(config.Kinds[id.Kind()], op, meter.For(config.MaxMessage))
}

// admitAndAppend has replicas check the changes, and appends them to the ledger as one entry. Later has the answers for the
// changes that it has left out.
func (d *holder) admitAndAppend(ctx context.Context, h commit.HandIn) (handed commit.Handed, later []commit.Answered, err error) {
	h.Now = time.Now().UnixNano()
	later = d.admit(ctx, &h)
	faults.Pause("devices/push-admitted")
	handed, err = d.append(ctx, h)
	return handed, later, err
}

// append appends changes that replicas have checked to the ledger, as one entry.
func (d *holder) append(ctx context.Context, h commit.HandIn) (handed commit.Handed, err error) {
	if d.stoppedSequences != nil {
		h.Changes = d.stoppedSequences.withoutRefusals(h.Changes)
	}

	config := &d.holds.config
	h.Owner = commit.OwnerOf(d.guest.Principal)
	if len(h.Changes) > 0 {
		ctx, cancel := context.WithTimeout(ctx, handInTime)
		defer cancel()

		entry := h

		// Hide refuses the changes of deleted variables, and replaces their names by hashes, so that the ledger never names
		// them. Reveal puts the names back into the answer.
		hidden := entry.Hide(config.Variables.IsDeleted)
		handed, err = decodeHanded(config.Propose(ctx, commit.EncodeEntry(entry)))
		if err != nil {
			faults.Probe("devices/push-fails")
			d.noteChanges(h.Changes, commit.Handed{}, err)
			return commit.Handed{}, err
		}

		hidden.Reveal(&handed)
		d.noteChanges(h.Changes, handed, nil)
		d.guest.sessionQuota.wrote(h.Changes)
	}

	for _, s := range handed.Sequences {
		config.Committed(s.Variable, handed.Pos)
		d.guest.written.add(s.Variable)
	}

	return handed, nil
}

// join merges next, the ledger's answer to a later entry of the same hand-in, into all. A sequence keeps one answer. If an
// earlier entry has stopped the sequence, that answer stands.
func join(all *commit.Handed, next commit.Handed) {
	all.Pos, all.Newest, all.Deltas = max(all.Pos, next.Pos), max(all.Newest, next.Newest), append(all.Deltas, next.Deltas...)
	earlier := len(all.Sequences)
	for _, a := range next.Sequences {
		i := slices.IndexFunc(all.Sequences[:earlier], func(o commit.Answered) bool { return o.Sequence == a.Sequence })
		if i < 0 {
			all.Sequences = append(all.Sequences, a)
		} else if first := &all.Sequences[i]; first.Stop == 0 {
			if a.Before > first.Receipt.Count { // a copy or a peer has handed changes in meanwhile, so Deltas lack them
				first.Before = a.Before
			}

			refusals := slices.Clone(first.Receipt.Refusals) // Merge keeps only the last, and an answer has all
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

func decodeHanded(result []byte, err error) (commit.Handed, error) {
	if err != nil {
		return commit.Handed{}, err
	}

	results, err := commit.DecodeResults(result)
	switch {
	case err != nil:
		return commit.Handed{}, err
	case len(results) != 1:
		return commit.Handed{}, errors.New("the ledger has not answered the hand-in")
	case results[0].Code != commit.Done:
		return commit.Handed{}, fmt.Errorf("the ledger has refused the hand-in: %s", results[0].Reason)
	}

	return commit.DecodeHanded(results[0].Reply)
}
