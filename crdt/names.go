package crdt

import (
	"fmt"
	"reflect"
	"strings"
)

// This file translates the changes of devices. Effect runs more than once for such a change:
//
//  - On the device, also offline, under the device's own actor (its opening). The device shows that delta.
//  - In the ledger, under the ledger's actor, after the device has handed the change in. Silos join only this delta.
//
// A change mints the same number of dots under any actor, so all its dots shift by one offset. A later change may have
// observed the device's dots, and must remove the ledger's instead. The caller knows the offsets, and supplies them as
// Naming.Became.
//
// The Effect methods find the Naming through the minter, and record in Naming.Found what they meet. Some changes cannot be
// translated, such as the reset of a counter. They call requiresSilo, and the caller refuses them.

// The ids from FirstOpening up to 2^63-1 are openings: each incarnation of a device makes its changes under one. The ids from
// FirstOverlay up to FirstOpening are for changes that never leave a device. No replica on a silo has any of them.
const (
	FirstOverlay Actor = 1 << 61
	FirstOpening Actor = 1 << 62
)

// IsOpening says whether a is the name of a device's changes that the ledger will make its own.
func (a Actor) IsOpening() bool { return a >= FirstOpening && a < 2*FirstOpening }

// OnDevice says whether a is an opening or an overlay.
func (a Actor) OnDevice() bool { return a >= FirstOverlay && a < 2*FirstOpening }

// Naming says how one change of a device takes effect, and records what the change was found to do. Give it to
// [Minter.Name] before the change's Effect. Edge nodes and the ledger use it; applications do not need it.
type Naming struct {
	// After is the counter after which the dots of the change begin, if the minter is not beyond it.
	After uint64
	// Became translates observed dots of a device: it calls each with the runs that these dots have become. If it is nil,
	// they stay as they are.
	Became func(observed Run, each func(Run)) error
	// Writer is the actor in the stamps of last-writer-wins writes. A device names the ledger, so that its write equals the
	// one that the ledger will make. 0: the minter's actor.
	Writer Actor
	// Latest is the greatest timestamp that a write gets. 0: there is no bound.
	Latest int64
	// Withdraw makes the change's own dots dead. That delta takes back what the change has added.
	Withdraw bool

	// Found is set by Effect.
	Found Findings

	made any // the delta that a Layout has just returned; see checkNaming
}

// Findings is what Effect has found out about a device's change.
type Findings struct {
	// First and Last are the minter's counter before and after the change.
	First, Last uint64
	// Rows says that it adds to its replica's row of a counter, and Stamps that it has a last-writer-wins write.
	Rows, Stamps bool
	// Newest is the greatest timestamp of those writes, before Naming.Latest bounds it.
	Newest int64
	// Observed says that it has observed changes under the name of a device.
	Observed bool
	// Sequences has its changes of texts and lists, whose names stay as they are.
	Sequences []Footprint
	// Online says why the change cannot be made under one actor and take effect under another, and so needs a connection to
	// the silos. The delta is incomplete then. It is "" for all other changes.
	Online string
	// Err is why an observed dot cannot be translated. The delta is incomplete then.
	Err error
}

// Name has the next Effect with m follow n. Call done after it.
func (m *Minter) Name(n *Naming) (done func()) {
	m.rules.naming = n
	m.Next = max(m.Next, n.After)
	n.Found.First = m.Next

	return func() {
		m.rules.naming = nil
		n.Found.Last = m.Next
	}
}

// naming returns what m follows, nil for nothing. m may be nil.
func (m *Minter) naming() *Naming {
	if m == nil {
		return nil
	}
	return m.rules.naming
}

// withdraws says whether minted dots are dead at once.
func (m *Minter) withdraws() bool { return m.naming() != nil && m.naming().Withdraw }

// addsToRow notes that a change is an addition to a counter.
func (m *Minter) addsToRow() {
	if n := m.naming(); n != nil {
		n.Found.Rows = true
	}
}

// requiresSilo records in Findings.Online why a device cannot make this change offline. It returns whether the change is a
// device's, in which case the calling Effect gives up.
func (m *Minter) requiresSilo(why string) bool {
	n := m.naming()
	if n != nil && n.Found.Online == "" {
		n.Found.Online = why
	}
	return n != nil
}

// observesDevice says whether a device's change has observed an actor a that is a device's too, and records that in the
// findings.
func (m *Minter) observesDevice(a Actor) bool {
	n := m.naming()
	if n == nil || !a.OnDevice() {
		return false
	}

	n.Found.Observed = true
	return true
}

// observe adds the observed dots r to the context of a delta, and translates them if they are a device's. It refuses dots of
// an atomic block, and dots that m's actor had not minted before this change. The first error goes into Found.Err.
func (n *Naming) observe(into *Context, r Run, m *Minter) {
	var err error
	switch {
	case r.Actor >= BlockActor, r.Actor == m.Actor && r.To > n.Found.First:
		err = &NotWritten{r.Actor} // they would be dead when they are minted
	case !m.observesDevice(r.Actor) || n.Became == nil:
		into.AddRun(r)
	default:
		err = n.Became(r, func(r Run) { into.AddRun(r) })
	}

	if n.Found.Err == nil {
		n.Found.Err = err
	}
}

// context returns observed dots under the names that they have now.
func (n *Naming) context(observed *Context, m *Minter) (out Context) {
	for r := range observed.Runs() {
		n.observe(&out, r, m)
	}
	return out
}

// sign returns the stamp that a write of replica a at that time gets.
func (n *Naming) sign(at int64, a Actor) stamp {
	if n == nil {
		return stamp{at, a}
	}

	n.Found.Stamps = true
	n.Found.Newest = max(n.Found.Newest, at)
	if n.Latest != 0 {
		at = min(at, n.Latest)
	}
	if n.Writer != 0 {
		a = n.Writer
	}

	return stamp{at, a}
}

// EffectAs is Effect of a write that a device has made; see [Naming]. n may be nil.
func (op RegisterOp[V]) EffectAs(actor Actor, n *Naming) *Register[V] {
	s := n.sign(op.Timestamp, actor)
	op.Timestamp = s.at
	return op.Effect(s.actor)
}

// EffectAs is Effect of writes that a device has made; see [Naming]. n may be nil.
func (op RegisterMapOp[K, V]) EffectAs(actor Actor, n *Naming) *RegisterMap[K, V] {
	if len(op.Set)+len(op.Remove)+len(op.Update) == 0 {
		return nil
	}

	delta := &RegisterMap[K, V]{keys: op.keys, values: op.values, merging: op.merging}
	for _, e := range op.Remove {
		delta.putLater(e.Key, mapEntry[V]{stamp: n.sign(e.Timestamp, actor)})
	}

	for i, e := range op.Set {
		prepared := e.Timestamp
		if i < len(op.prepared) {
			prepared = op.prepared[i].Timestamp
		}
		delta.putLater(e.Key, delta.newEntry(n.sign(e.Timestamp, actor), prepared, e.Value))
	}

	for _, u := range op.Update {
		if r, ok := updateRecord(u.Record, u.Fields, n.sign(u.Timestamp, actor)); ok {
			delta.write(nil, plain(u.Key), mapEntry[V]{stamp: r.stamp, history: r.history()})
		}
	}

	return orNil(delta)
}

// Renaming calls each with the names that observed dots are to have. Edge nodes use it for a change that they make again.
type Renaming = func(observed Run, each func(Run))

// rename gives the dots of a context other names, except those of drafts.
func (c *Context) rename(by Renaming) {
	var out Context
	for r := range c.Runs() {
		if r.Actor >= BlockActor {
			out.AddRun(r)
		} else {
			by(r, func(r Run) { out.AddRun(r) })
		}
	}

	*c = out
}

// Rename changes the dots that a draft has observed, in all its parts.
func Rename[L Lattice[L]](draft L, by Renaming) { closePart(draft, &gapWalk{rename: by}) }

// Rename changes the dots that op has observed.
func (op *ORMapOp[K, S]) Rename(by Renaming) { op.draft.Context().rename(by) }

// Rename changes the dots that op has observed.
func (op *SetOp[E]) Rename(by Renaming) {
	c := contextOf(op.Observed)
	c.rename(by)
	op.Observed = nil
	for r := range c.Runs() {
		for n := range r.To - r.From + 1 {
			op.Observed = append(op.Observed, Dot{r.Actor, r.From + n})
		}
	}
}

// checkNaming checks that the Effect of a draft's type has obeyed m's Naming. The types of this package do, and so do
// structs with a Layout. Any other type passes only if its delta is the same under two different actors. Otherwise the
// change requires a silo.
func checkNaming[L Lattice[L]](draft, delta L, m *Minter) {
	n := m.naming()
	t := reflect.TypeFor[L]()
	if n == nil || any(delta) == n.made || t.Kind() == reflect.Pointer && t.Elem().PkgPath() == reflect.TypeFor[Actor]().PkgPath() {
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
