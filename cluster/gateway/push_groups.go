package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/guard"
	"github.com/martinelli-go/martinelli/crdt"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file handles a push that contains groups; push.go handles the other pushes. It proceeds unit by unit, where a unit is a
// group or a single change. Each unit goes through the quotas, the authorization hooks and the replicas as a whole (checkUnit). The
// hook of a later change in a group sees the effects of the earlier ones (preview). Accepted units are collected in one entry,
// which goes to the ledger at the end, or sooner if a hook has read a variable that they change. All of this runs on the push's
// goroutine.
//
// A group takes effect completely or not at all. A refused group goes to the ledger without its operations, so that its sequences
// (the device's numbered changes of each variable) can continue. A refused single change does not reach the ledger on this path: it
// ends the push, and the device resends it.

// maxGroupWork bounds the cost of the replicas' checks of one group (crdt.Admission.Work), because a group cannot be continued in
// the next push.
const maxGroupWork = 16 * variablehost.MaxWork

// refusal is the decision on a group that must have no effect. Any other error makes it wait.
type refusal struct {
	cause  commit.Cause
	reason string
}

func (r *refusal) Error() string { return r.reason }

// errOutdated means that a hook has read a variable that earlier changes of the same push will change.
var errOutdated = errors.New("earlier changes have to be committed first")

// orderedPush is a push that contains groups. No change overtakes another in it.
type orderedPush struct {
	*deviceSession
	entry     commit.HandIn                     // the accepted changes that have not gone to the ledger yet
	changed   map[wire.ID]bool                  // the variables that entry changes
	inserted  map[wire.ID]variablehost.Inserted // by variable, the text or list elements that entry inserts
	result    commit.Handed                     // the ledger's answers so far
	overQuota map[wire.ID]error                 // the variables whose changes a quota delays
	work      int                               // the cost of the replicas' checks so far
}

// proposeInOrder is propose for a push that begins with a group. It stops before the first group that has to wait, and before the
// first single change that is not applied. The device resends those at the front of another push.
func (d *deviceSession) proposeInOrder(ctx context.Context, push commit.HandIn) (commit.Handed, error) {
	o := &orderedPush{deviceSession: d, entry: push, changed: map[wire.ID]bool{}, inserted: map[wire.ID]variablehost.Inserted{}, overQuota: map[wire.ID]error{}}

	// The quota check overwrites the changes that it gets, and only its answers are needed here.
	o.entry.Changes = slices.Clone(push.Changes)
	_, postponedAnswers := d.node.sessionQuota.filterPush(o.entry)
	for _, a := range postponedAnswers {
		o.overQuota[a.Variable] = errors.New(a.Reason)
	}

	start := time.Now()
	bytes := 0
	o.entry.Changes, o.entry.Now = nil, start.UnixNano()
	defer func() { d.node.sessionQuota.chargeValidation(o.work) }()

	for unit := range commit.Units(push.Changes) {
		// The first unit is checked whatever it costs, so that each push makes progress.
		first := bytes == 0
		bytes += sizeOf(unit) + commit.MaxReason
		if exhausted := bytes > d.holds.config.MaxMessage || o.work >= variablehost.MaxWork || time.Since(start) > authorizeBudget; exhausted && !first {
			break
		}

		decision := o.checkUnit(ctx, unit)
		if decision == errOutdated {
			if err := o.flush(ctx); err != nil {
				return commit.Handed{}, err
			}
			decision = o.checkUnit(ctx, unit)
		}

		if r, refused := decision.(*refusal); refused && unit[0].Grouped() {
			strip(unit)
			unit[0].Refusal, unit[0].Reason = r.cause, wire.Cut(r.reason, commit.MaxReason)
		} else if decision != nil && first {
			return retryLaterAnswer(unit, decision), nil
		} else if decision != nil {
			break
		}

		for _, c := range unit {
			o.entry.Changes = append(o.entry.Changes, c)
			o.changed[c.Variable] = true
		}
	}

	err := o.flush(ctx)
	return o.result, err
}

func sizeOf(unit []commit.Change) (bytes int) {
	for i := range unit {
		bytes += unit[i].Size()
	}
	return bytes
}

// strip removes the operations from the changes, and keeps what identifies them. Each change is marked as refused, so that it has
// no effect regardless of the other changes in the entry.
func strip(unit []commit.Change) {
	for i := range unit {
		unit[i].Op = nil
		unit[i].Refusal = commit.CauseInvalid
		unit[i].Reason = ""
	}
}

// retryLaterAnswer returns the answer that tells the device to resend a unit later.
func retryLaterAnswer(unit []commit.Change, cause error) (result commit.Handed) {
	reason := cause.Error()
	for _, c := range unit {
		result.Sequences = append(result.Sequences, commit.Answered{
			Sequence: c.Sequence(),
			Stop:     commit.CauseLater,
			Reason:   wire.Cut(reason, commit.MaxReason),
		})
	}

	return result
}

// flush appends the changes collected so far to the ledger.
func (o *orderedPush) flush(ctx context.Context) error {
	part, err := o.append(ctx, o.entry)
	mergeResults(&o.result, part)
	o.entry.Changes, o.entry.Now = nil, time.Now().UnixNano()
	clear(o.changed)
	clear(o.inserted)

	return err
}

// checkUnit returns nil if a unit may go to the ledger now. Otherwise it returns a *refusal, errOutdated, or the reason why the
// unit has to wait.
func (o *orderedPush) checkUnit(ctx context.Context, unit []commit.Change) error {
	config := &o.holds.config
	if config.MayGroup != nil {
		if err := config.MayGroup(); err != nil {
			return err
		}
	}

	for _, c := range unit {
		if err := o.overQuota[c.Variable]; err != nil {
			return err
		}
	}

	if !commit.Whole(unit) { // such a group has no effect: the ledger only reports which changes it has already processed
		return &refusal{commit.CauseInvalid, "a part of its group is missing"}
	}

	if bytes := sizeOf(unit); bytes > config.MaxMessage || len(unit) > device.MaxGroup {
		return &refusal{
			commit.CauseInvalid,
			fmt.Sprintf("its group has %d changes and %d bytes, and the limits are %d and %d", len(unit), bytes, device.MaxGroup, config.MaxMessage),
		}
	}

	effects := preview{deltas: map[wire.ID][][]byte{}, writerStates: map[commit.Sequence][]byte{}}
	for i := range unit {
		if err := o.checkChange(guard.WithEarlier(ctx, maps.Clone(effects.deltas)), unit[i], unit[:i]); err != nil {
			return err
		}

		if i < len(unit)-1 && o.node.Authorize != nil {
			o.extendPreview(effects, unit[i], unit[:i])
		}
	}

	if err := o.validateAll(ctx, unit); err != nil {
		return err
	}

	// All silos must know that groups change these kinds before the ledger applies the group (holds_cut.go).
	return o.holds.announce(ctx, unit)
}

// checkChange is checkUnit for one change, without the checks of the replicas.
func (o *orderedPush) checkChange(ctx context.Context, c commit.Change, earlier []commit.Change) error {
	config := &o.holds.config
	if device.Void(&c) { // a no-op placeholder for a change that the device has lost
		return &refusal{commit.CauseInvalid, device.ErrLost.Error()}
	}

	sizeCheck := &lazySizeCheck{checkDecodedSize: func() error { return o.checkDecodedSize(c.Variable, c.Op) }}
	var result authResult

	// The decoded size of a small change is checked before a rule can decode it, and that of a large change only if the change is
	// read or allowed.
	if len(c.Op) > maxSmallBody || sizeCheck.result() == nil {
		result = o.authorizeChangeAfter(ctx, c.Variable, c.Op, earlier)
	}

	if result.decision == nil || errors.Is(result.decision, errChangeTooLarge) {
		if err := sizeCheck.result(); err != nil {
			return &refusal{commit.CauseInvalid, wire.WithoutFate(err.Error())}
		}
	}

	switch {
	case slices.ContainsFunc(result.reads, func(id wire.ID) bool { return o.changed[id] }):
		return errOutdated
	case result.decision == nil && config.MayApply != nil:
		return config.MayApply(c.Variable, c.Op)
	case errors.Is(result.decision, errDropped), o.abandonedSequences([]commit.Change{c}, map[wire.ID]error{c.Variable: result.decision}) != nil:
		return &refusal{commit.CauseInvalid, device.ErrDropped.Error()}
	case isRefusal(result.decision):
		return &refusal{commit.CauseDenied, device.GroupDenial(c.Variable) + receiptReason(result.decision)} // the reason is reported for the whole group
	default:
		return result.decision
	}
}

// preview holds the effects of a group's changes so far, for the hooks of its later changes. The dots in it still have the
// device's names, because the ledger has not renamed them yet.
type preview struct {
	deltas       map[wire.ID][][]byte
	writerStates map[commit.Sequence][]byte // what EffectAs returned for the sequence's last change, and needs for the next one
}

// extendPreview adds the effect of a change to p. A change that has no effect here has none in the ledger either, which then
// refuses the group.
func (o *orderedPush) extendPreview(p preview, c commit.Change, earlier []commit.Change) {
	l, ok := o.holds.config.Kinds[c.Variable.Kind()].Variable().Lattice.(wire.NamingLattice)
	if !ok {
		return
	}

	// Compute approximately the delta that the ledger will compute. The change's dots begin after c.After, and naming.Latest
	// bounds the time of its writes.
	naming := &crdt.Naming{After: c.After, Writer: commit.Actor, Latest: o.entry.Now + int64(crdt.DefaultMaxDrift) + int64(len(earlier))}
	naming.Became = func(run crdt.Run, each func(crdt.Run)) error {
		_ = o.translateDots(c.Variable, earlier, run, each) // this silo's ledger may lag, and the change must be visible anyway
		return nil
	}

	if delta, writerState, err := l.EffectAs(c.Opening.Name, p.writerStates[c.Sequence()], c.Op, naming); err == nil && len(delta) > 0 {
		p.deltas[c.Variable], p.writerStates[c.Sequence()] = append(p.deltas[c.Variable], delta), writerState
	}
}

// translateDots translates a run (a consecutive range) of a device's dots to the ledger's names with HoldsConfig.Became, and calls
// each with the resulting runs. Dots that earlier changes of the same group created keep their names.
func (d *deviceSession) translateDots(id wire.ID, earlier []commit.Change, run crdt.Run, each func(crdt.Run)) error {
	i := slices.IndexFunc(earlier, func(c commit.Change) bool { return c.Variable == id && c.Opening.Name == run.Actor })
	// The group's own dots of this incarnation of the device are the dots after earlier[i].After. The ledger translates the part
	// of the run before them.
	if i >= 0 && run.To > earlier[i].After {
		each(crdt.Run{Actor: run.Actor, From: max(run.From, earlier[i].After+1), To: run.To})
		run.To = earlier[i].After
	}

	if run.From > run.To || d.holds.config.Became == nil {
		return nil
	}

	return d.holds.config.Became(commit.OwnerOf(d.node.Principal), id, run, each)
}

// validateAll lets replicas check and correct all changes of a unit. A change may refer to text or list elements that earlier
// changes of the entry insert, and that no replica has yet. So these insertions are passed along. The insertions of this unit are
// added to o.inserted only if the whole unit is valid.
func (o *orderedPush) validateAll(ctx context.Context, unit []commit.Change) error {
	startWork := o.work
	unitInserted := map[wire.ID]variablehost.Inserted{}
	for i := range unit {
		c := &unit[i]
		c.Refusal = 0
		c.Reason = ""

		if o.work-startWork > maxGroupWork {
			return &refusal{commit.CauseInvalid, "checking its group takes too long. Make several"}
		}

		inserted, seen := unitInserted[c.Variable]
		if !seen {
			inserted = o.inserted[c.Variable]
		}

		bounded, cancel := context.WithTimeout(ctx, validateTimeout)
		work, err := o.holds.config.Variables.AdmitAfter(bounded, c.Variable, o.entry.Now, &inserted, []*commit.Change{c})
		cancel()
		o.work += work

		if err != nil {
			return err
		}
		if c.Refusal != 0 {
			return &refusal{commit.CauseInvalid, fmt.Sprintf("%.100v: %s", c.Variable, c.Reason)}
		}

		unitInserted[c.Variable] = inserted
	}

	maps.Copy(o.inserted, unitInserted)
	return nil
}
