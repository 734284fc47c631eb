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
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This is the path of a hand-in that has groups; handin.go has the other. It goes unit by unit, where a unit is a group or a
// single change. Each unit passes the quotas, the hooks and the replicas as a whole (judge). The hook of a later change in a
// group sees the effects of the earlier ones (preview). Accepted units collect in one entry, which goes to the ledger at the
// end, or sooner if a hook has read what they change. It all runs on the hand-in's goroutine.
//
// A group takes effect whole or not at all. A refused group goes to the ledger without its operations, so that its sequences go
// on. A refused single change does not go there from this path: it ends the hand-in, and the device sends it again.

// maxGroupWork bounds the crdt.Admission.Work of one group, which cannot be left for the next hand-in.
const maxGroupWork = 16 * variables.MaxWork

// refusal is the verdict on a group that is to have no effect. Any other error makes it wait.
type refusal struct {
	cause  commit.Cause
	reason string
}

func (r *refusal) Error() string { return r.reason }

// errOutdated says that a hook has read what changes of the same hand-in will change.
var errOutdated = errors.New("earlier changes have to be committed first")

// orderedHandIn is a hand-in that has groups. No change overtakes another in it.
type orderedHandIn struct {
	*holder
	entry    commit.HandIn                  // the accepted changes that have not gone to the ledger yet
	changed  map[wire.ID]bool               // the variables that entry changes
	inserted map[wire.ID]variables.Inserted // what entry inserts into each variable
	handed   commit.Handed                  // the ledger's answers so far
	over     map[wire.ID]error              // the variables whose changes a quota holds up
	work     int                            // what the checks of replicas have cost so far
}

// proposeInOrder is propose for a hand-in that begins with a group. It ends before the first group that has to wait, and before
// the first other change that is not applied. The device sends those again, at the front of a hand-in.
func (d *holder) proposeInOrder(ctx context.Context, h commit.HandIn) (commit.Handed, error) {
	o := &orderedHandIn{holder: d, entry: h, changed: map[wire.ID]bool{}, inserted: map[wire.ID]variables.Inserted{}, over: map[wire.ID]error{}}

	// The quota check overwrites the changes that it gets, and only its answers are needed here.
	o.entry.Changes = slices.Clone(h.Changes)
	_, later := d.guest.sessionQuota.handIn(o.entry)
	for _, a := range later {
		o.over[a.Variable] = errors.New(a.Reason)
	}

	began := time.Now()
	bytes := 0
	o.entry.Changes, o.entry.Now = nil, began.UnixNano()
	defer func() { d.guest.sessionQuota.compared(o.work) }()

	for unit := range commit.Units(h.Changes) {
		// The first unit is judged whatever it costs, so that each hand-in makes progress.
		first := bytes == 0
		bytes += sizeOf(unit) + commit.MaxReason
		if spent := bytes > d.holds.config.MaxMessage || o.work >= variables.MaxWork || time.Since(began) > authorizeTime; spent && !first {
			break
		}

		verdict := o.judge(ctx, unit)
		if verdict == errOutdated {
			if err := o.flush(ctx); err != nil {
				return commit.Handed{}, err
			}
			verdict = o.judge(ctx, unit)
		}

		if r, refused := verdict.(*refusal); refused && unit[0].Grouped() {
			strip(unit)
			unit[0].Refusal, unit[0].Reason = r.cause, wire.Cut(r.reason, commit.MaxReason)
		} else if verdict != nil && first {
			return waiting(unit, verdict), nil
		} else if verdict != nil {
			break
		}

		for _, c := range unit {
			o.entry.Changes = append(o.entry.Changes, c)
			o.changed[c.Variable] = true
		}
	}

	err := o.flush(ctx)
	return o.handed, err
}

func sizeOf(unit []commit.Change) (bytes int) {
	for i := range unit {
		bytes += unit[i].Size()
	}
	return bytes
}

// strip leaves only the names of changes. Each is marked as refused, so that none takes effect whatever stands beside it.
func strip(unit []commit.Change) {
	for i := range unit {
		unit[i].Op = nil
		unit[i].Refusal = commit.CauseInvalid
		unit[i].Reason = ""
	}
}

// waiting returns the answer that tells the device to send a unit again later.
func waiting(unit []commit.Change, why error) (handed commit.Handed) {
	reason := why.Error()
	for _, c := range unit {
		handed.Sequences = append(handed.Sequences, commit.Answered{
			Sequence: c.Sequence(),
			Stop:     commit.CauseLater,
			Reason:   wire.Cut(reason, commit.MaxReason),
		})
	}

	return handed
}

// flush has the ledger apply the changes so far.
func (o *orderedHandIn) flush(ctx context.Context) error {
	part, err := o.append(ctx, o.entry)
	join(&o.handed, part)
	o.entry.Changes, o.entry.Now = nil, time.Now().UnixNano()
	clear(o.changed)
	clear(o.inserted)

	return err
}

// judge returns nil if a unit may go to the ledger now. Otherwise it returns a *refusal, errOutdated, or why the unit has to
// wait.
func (o *orderedHandIn) judge(ctx context.Context, unit []commit.Change) error {
	config := &o.holds.config
	if config.MayGroup != nil {
		if err := config.MayGroup(); err != nil {
			return err
		}
	}

	for _, c := range unit {
		if err := o.over[c.Variable]; err != nil {
			return err
		}
	}

	if !commit.Whole(unit) { // the ledger only answers with its receipts
		return &refusal{commit.CauseInvalid, "a part of its group is missing"}
	}

	if bytes := sizeOf(unit); bytes > config.MaxMessage || len(unit) > device.MaxGroup {
		return &refusal{
			commit.CauseInvalid,
			fmt.Sprintf("its group has %d changes and %d bytes, and the limits are %d and %d", len(unit), bytes, device.MaxGroup, config.MaxMessage),
		}
	}

	seen := preview{deltas: map[wire.ID][][]byte{}, owns: map[commit.Sequence][]byte{}}
	for i := range unit {
		if err := o.mayMake(guard.WithEarlier(ctx, maps.Clone(seen.deltas)), unit[i], unit[:i]); err != nil {
			return err
		}

		if i < len(unit)-1 && o.guest.Authorize != nil {
			o.extend(seen, unit[i], unit[:i])
		}
	}

	if err := o.admitAll(ctx, unit); err != nil {
		return err
	}

	// All silos must know the group's kinds as grouped before the ledger applies it (holds_cut.go).
	return o.holds.announce(ctx, unit)
}

// mayMake is judge for one change, without what replicas check.
func (o *orderedHandIn) mayMake(ctx context.Context, c commit.Change, earlier []commit.Change) error {
	config := &o.holds.config
	if device.Void(&c) {
		return &refusal{commit.CauseInvalid, device.ErrLost.Error()}
	}

	weighing := &lazyWeighing{weigh: func() error { return o.weigh(c.Variable, c.Op) }}
	var f authResult

	// A small change is weighed before a rule can decode it. A large change is weighed only if it is read or allowed.
	if len(c.Op) > lightBody || weighing.result() == nil {
		f = o.askAfter(ctx, c.Variable, c.Op, earlier)
	}

	if f.verdict == nil || errors.Is(f.verdict, errWeighed) {
		if err := weighing.result(); err != nil {
			return &refusal{commit.CauseInvalid, wire.WithoutFate(err.Error())}
		}
	}

	switch {
	case slices.ContainsFunc(f.reads, func(id wire.ID) bool { return o.changed[id] }):
		return errOutdated
	case f.verdict == nil && config.MayApply != nil:
		return config.MayApply(c.Variable, c.Op)
	case errors.Is(f.verdict, errDropped), o.abandoned([]commit.Change{c}, map[wire.ID]error{c.Variable: f.verdict}) != nil:
		return &refusal{commit.CauseInvalid, device.ErrDropped.Error()}
	case refuses(f.verdict):
		return &refusal{commit.CauseDenied, device.GroupDenial(c.Variable) + keptReason(f.verdict)} // it is told for the whole group
	default:
		return f.verdict
	}
}

// preview has the effects of a group's changes so far, for the hooks of its later changes. The dots in it still have the
// device's names, because the ledger has not renamed them yet.
type preview struct {
	deltas map[wire.ID][][]byte
	owns   map[commit.Sequence][]byte // what EffectAs has returned for the sequence's last change, and needs for its next
}

// extend adds the effect of a change to p. A change that has no effect here has none in the ledger either, which then
// refuses the group.
func (o *orderedHandIn) extend(p preview, c commit.Change, earlier []commit.Change) {
	l, ok := o.holds.config.Kinds[c.Variable.Kind()].Variable().Lattice.(wire.NamingLattice)
	if !ok {
		return
	}

	// Make the delta about as the ledger will. The change's dots begin after c.After, and Latest bounds the time of its
	// writes.
	naming := &crdt.Naming{After: c.After, Writer: commit.Actor, Latest: o.entry.Now + int64(crdt.DefaultMaxDrift) + int64(len(earlier))}
	naming.Became = func(run crdt.Run, each func(crdt.Run)) error {
		_ = o.became(c.Variable, earlier, run, each) // this silo's ledger may lag, and the change is to show all the same
		return nil
	}

	if delta, own, err := l.EffectAs(c.Opening.Name, p.owns[c.Sequence()], c.Op, naming); err == nil && len(delta) > 0 {
		p.deltas[c.Variable], p.owns[c.Sequence()] = append(p.deltas[c.Variable], delta), own
	}
}

// became calls each with the dots that a run of a device's dots has become in the ledger. Dots that earlier changes of the
// same group have made keep their names.
func (d *holder) became(id wire.ID, earlier []commit.Change, run crdt.Run, each func(crdt.Run)) error {
	i := slices.IndexFunc(earlier, func(c commit.Change) bool { return c.Variable == id && c.Opening.Name == run.Actor })
	// The group's own dots of this opening are those after After. The ledger translates the part of the run before them.
	if i >= 0 && run.To > earlier[i].After {
		each(crdt.Run{Actor: run.Actor, From: max(run.From, earlier[i].After+1), To: run.To})
		run.To = earlier[i].After
	}

	if run.From > run.To || d.holds.config.Became == nil {
		return nil
	}

	return d.holds.config.Became(commit.OwnerOf(d.guest.Principal), id, run, each)
}

// admitAll has replicas check all changes of a unit, and correct them. A change may refer to text or list elements that
// earlier changes of the entry insert, and that no replica has yet. So these insertions are passed along. Those of this unit
// count in o.inserted only if the whole unit is admitted.
func (o *orderedHandIn) admitAll(ctx context.Context, unit []commit.Change) error {
	before := o.work
	ofUnit := map[wire.ID]variables.Inserted{}
	for i := range unit {
		c := &unit[i]
		c.Refusal = 0
		c.Reason = ""

		if o.work-before > maxGroupWork {
			return &refusal{commit.CauseInvalid, "checking its group takes too long. Make several"}
		}

		inserted, again := ofUnit[c.Variable]
		if !again {
			inserted = o.inserted[c.Variable]
		}

		bounded, cancel := context.WithTimeout(ctx, admitTime)
		work, err := o.holds.config.Variables.AdmitAfter(bounded, c.Variable, o.entry.Now, &inserted, []*commit.Change{c})
		cancel()
		o.work += work

		if err != nil {
			return err
		}
		if c.Refusal != 0 {
			return &refusal{commit.CauseInvalid, fmt.Sprintf("%.100v: %s", c.Variable, c.Reason)}
		}

		ofUnit[c.Variable] = inserted
	}

	maps.Copy(o.inserted, ofUnit)
	return nil
}
