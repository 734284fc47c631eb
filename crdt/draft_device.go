package crdt

import (
	"fmt"
	"reflect"
	"strings"
)

// This file translates the changes of devices. Effect runs more than once for such a change:
//
//   - On the device, even offline, under the actor of the device's incarnation. Readers on the device see that delta.
//   - In the ledger, under the ledger's actor, after the device has pushed the change. Silos join only this delta.
//
// A change mints the same number of dots under any actor, so all its dots shift by the same offset. A later change may have
// observed the device's dots, and must remove the ledger's dots instead. The caller knows the offsets, and supplies them as
// Naming.Became, the function that maps the device's dots to the ledger's.
//
// The Effect methods find the Naming through the minter, and record in Naming.Found what they encounter. Some changes cannot be
// translated, such as the reset of a counter. Their Effect calls requiresSilo, and the caller refuses them.

// The ids from FirstOpening up to 2^63-1 are the actors of device incarnations: each time a device opens its database, it gets
// one such id for its changes. The ids from FirstOverlay up to FirstOpening are overlays, which are for changes that never leave
// a device. No replica on a silo has any of these ids.
const (
	FirstOverlay Actor = 1 << 61
	FirstOpening Actor = 1 << 62
)

// IsOpening reports whether a is the actor of a device incarnation, whose changes the ledger will translate to its own actor.
func (a Actor) IsOpening() bool { return a >= FirstOpening && a < 2*FirstOpening }

// OnDevice reports whether a is an actor of a device: that of an incarnation, or an overlay.
func (a Actor) OnDevice() bool { return a >= FirstOverlay && a < 2*FirstOpening }

// Naming specifies the replica id under which one change of a device takes effect, and records what the change does. Pass it to
// [Minter.Name] before the change's Effect. Edge nodes and the ledger use it; applications do not need it.
type Naming struct {
	// After is the counter after which the dots of the change begin, unless the minter is already past it.
	After uint64
	// Became translates observed dots of a device. It calls the function each with the runs that these dots have become. If
	// Became is nil, the dots stay unchanged.
	Became func(observed Run, each func(Run)) error
	// Writer is the actor in the stamps of last-writer-wins writes. A device sets it to the ledger's actor, so that its write
	// equals the write that the ledger will make. 0 means the minter's actor.
	Writer Actor
	// Latest is the upper bound for the timestamps of writes. 0 means no bound.
	Latest int64
	// Withdraw makes the change's own dots dead. The resulting delta undoes the change's additions.
	Withdraw bool

	// Found is set by Effect.
	Found Findings

	layoutDelta any // the delta that a Layout has just returned; see checkTranslatable
}

// Findings is what Effect has recorded about a device's change.
type Findings struct {
	// First and Last are the minter's counter before and after the change.
	First, Last uint64
	// Rows reports whether the change adds to its replica's row of a counter, and Stamps whether it has a last-writer-wins write.
	Rows, Stamps bool
	// Newest is the greatest timestamp of those writes, before Naming.Latest bounds it.
	Newest int64
	// Observed reports whether the change has observed changes under a device's actor.
	Observed bool
	// Sequences has the change's edits of texts and lists, whose ids are not translated.
	Sequences []Footprint
	// Online is the reason why the change cannot be made under one actor and take effect under another, and therefore needs a
	// connection to the silos. In that case the delta is incomplete. Online is "" for all other changes.
	Online string
	// Err is the reason why an observed dot cannot be translated. In that case the delta is incomplete.
	Err error
}

// Name makes the next Effect with m use the settings in n, and record in n.Found what the change does. Call done after that Effect.
func (m *Minter) Name(n *Naming) (done func()) {
	m.options.deviceSettings = n
	m.Next = max(m.Next, n.After)
	n.Found.First = m.Next

	return func() {
		m.options.deviceSettings = nil
		n.Found.Last = m.Next
	}
}

// deviceSettings returns the Naming that Name has set for m, or nil if there is none. m may be nil.
func (m *Minter) deviceSettings() *Naming {
	if m == nil {
		return nil
	}
	return m.options.deviceSettings
}

// isUndo reports whether minted dots are dead immediately, so that the delta undoes the change; see Naming.Withdraw.
func (m *Minter) isUndo() bool { return m.deviceSettings() != nil && m.deviceSettings().Withdraw }

// noteRowAddition records in Naming.Found that a change is an addition to a counter.
func (m *Minter) noteRowAddition() {
	if n := m.deviceSettings(); n != nil {
		n.Found.Rows = true
	}
}

// requiresSilo records in Findings.Online why a device cannot make this change offline. It reports whether the change comes from
// a device, in which case the calling Effect returns early.
func (m *Minter) requiresSilo(reason string) bool {
	n := m.deviceSettings()
	if n != nil && n.Found.Online == "" {
		n.Found.Online = reason
	}
	return n != nil
}

// observesDevice reports whether the change comes from a device and the observed actor a also belongs to a device. If so, it
// records this in Naming.Found.
func (m *Minter) observesDevice(a Actor) bool {
	n := m.deviceSettings()
	if n == nil || !a.OnDevice() {
		return false
	}

	n.Found.Observed = true
	return true
}

// observe adds the observed dots r to the context of a delta, and translates them if they belong to a device. It refuses the
// provisional dots of a transaction, and dots that m's actor had not minted before this change. The first error goes into
// Found.Err.
func (n *Naming) observe(dest *Context, r Run, m *Minter) {
	var err error
	switch {
	case r.Actor >= BlockActor, r.Actor == m.Actor && r.To > n.Found.First:
		err = &NotWritten{r.Actor} // they would be dead when they are minted
	case !m.observesDevice(r.Actor) || n.Became == nil:
		dest.AddRun(r)
	default:
		err = n.Became(r, func(r Run) { dest.AddRun(r) })
	}

	if n.Found.Err == nil {
		n.Found.Err = err
	}
}

// translateContext returns the observed dots after translation.
func (n *Naming) translateContext(observed *Context, m *Minter) (out Context) {
	for r := range observed.Runs() {
		n.observe(&out, r, m)
	}
	return out
}

// stampFor returns the stamp for a write by replica a with the given timestamp. n may be nil.
func (n *Naming) stampFor(timestamp int64, a Actor) stamp {
	if n == nil {
		return stamp{timestamp, a}
	}

	n.Found.Stamps = true
	n.Found.Newest = max(n.Found.Newest, timestamp)
	if n.Latest != 0 {
		timestamp = min(timestamp, n.Latest)
	}
	if n.Writer != 0 {
		a = n.Writer
	}

	return stamp{timestamp, a}
}

// EffectAs is like Effect, for a write that a device has made; see [Naming]. n may be nil.
func (op RegisterOp[V]) EffectAs(actor Actor, n *Naming) *Register[V] {
	s := n.stampFor(op.Timestamp, actor)
	op.Timestamp = s.timestamp
	return op.Effect(s.actor)
}

// EffectAs is like Effect, for writes that a device has made; see [Naming]. n may be nil.
func (op RegisterMapOp[K, V]) EffectAs(actor Actor, n *Naming) *RegisterMap[K, V] {
	if len(op.Set)+len(op.Remove)+len(op.Update) == 0 {
		return nil
	}

	delta := &RegisterMap[K, V]{keys: op.keys, values: op.values, merging: op.merging}
	for _, e := range op.Remove {
		delta.putLater(e.Key, mapEntry[V]{stamp: n.stampFor(e.Timestamp, actor)})
	}

	for i, e := range op.Set {
		prepared := e.Timestamp
		if i < len(op.prepared) {
			prepared = op.prepared[i].Timestamp
		}
		delta.putLater(e.Key, delta.newEntry(n.stampFor(e.Timestamp, actor), prepared, e.Value))
	}

	for _, u := range op.Update {
		if r, ok := updateRecord(u.Record, u.Fields, n.stampFor(u.Timestamp, actor)); ok {
			delta.write(nil, canonical(u.Key), mapEntry[V]{stamp: r.stamp, history: r.history()})
		}
	}

	return orNil(delta)
}

// Renaming maps a run of observed dots to new dots, by calling the function each with the replacement runs. Edge nodes use it
// when they redo a change.
type Renaming = func(observed Run, each func(Run))

// rename maps the dots of a context to new dots. It leaves the placeholder dots of drafts (draft.go) and transactions unchanged.
func (c *Context) rename(renaming Renaming) {
	var out Context
	for r := range c.Runs() {
		if r.Actor >= BlockActor {
			out.AddRun(r)
		} else {
			renaming(r, func(r Run) { out.AddRun(r) })
		}
	}

	*c = out
}

// Rename changes the dots that a draft has observed, in all its parts.
func Rename[L Lattice[L]](draft L, renaming Renaming) { closePart(draft, &gapWalk{rename: renaming}) }

// Rename changes the dots that op has observed.
func (op *ORMapOp[K, S]) Rename(renaming Renaming) { op.draft.Context().rename(renaming) }

// Rename changes the dots that op has observed.
func (op *SetOp[E]) Rename(renaming Renaming) {
	c := contextOf(op.Observed)
	c.rename(renaming)
	op.Observed = nil
	for r := range c.Runs() {
		for n := range r.To - r.From + 1 {
			op.Observed = append(op.Observed, Dot{r.Actor, r.From + n})
		}
	}
}

// checkTranslatable checks that the Effect of a draft's type has obeyed m's Naming. The types of this package do, and so do
// structs with a Layout. Any other type passes only if its delta is the same under two different actors. Otherwise the
// change requires a silo.
func checkTranslatable[L Lattice[L]](draft, delta L, m *Minter) {
	n := m.deviceSettings()
	t := reflect.TypeFor[L]()
	if n == nil || any(delta) == n.layoutDelta || t.Kind() == reflect.Pointer && t.Elem().PkgPath() == reflect.TypeFor[Actor]().PkgPath() {
		return
	}

	var none L
	op := any(draft).(Operation[L])
	one, errOne := op.Effect(&Minter{Actor: FirstOverlay}, none.Clone())
	other, errOther := op.Effect(&Minter{Actor: FirstOverlay + 1}, none.Clone())
	if errOne != nil || errOther != nil || !one.Equal(other) {
		m.requiresSilo(fmt.Sprintf("changes of a %s have names that cannot be translated", strings.TrimPrefix(t.String(), "*")))
	}
}
