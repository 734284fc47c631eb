package crdt

import (
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
)

// This file assigns ids to the elements that a draft (an unapplied change; see draft.go) inserts into a text or a list, and checks
// that a writer uses only its own ids.
//
// Effect replaces the dots in the drafts of other types, but not these ids: that would break runs, reorder siblings and
// invalidate cursors. So the draft of a sequence is already its delta, and applying it twice changes nothing. But a writer must
// not use another writer's ids, or one id would get two contents. So the actor of the ids is a hash of a Signature:
//
//   - The writer's Pen provides the ids, and the draft carries the signature.
//   - Admission and Effect check that all inserted ids have the signature's actor (checkWriter).
//   - Effect strips the signature, so states and deltas never reveal it.
//
// A device may exchange changes with the devices of other principals, which do see its drafts. So its signature also
// identifies its principal (Owner), and the ledger accepts the draft only from that principal (OwnedBy).

// Signature proves that a writer may use an actor (a replica id) for the ids that it inserts. That actor is a hash of the
// signature. Drafts carry the signature and states do not, so reading a state does not let anyone write under that actor.
type Signature struct {
	// Owner is a hash of the principal whose devices alone may use the actor. Devices need it because the devices of other
	// principals may see their drafts and so the seed. If Owner is 0, the seed is a secret between the writer and the replicas.
	Owner uint64
	Seed  uint64
}

// IsZero reports whether there is no signature.
func (s Signature) IsZero() bool { return s == Signature{} }

// Name returns the actor of the ids that the writer inserts.
func (s Signature) Name() Actor {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], s.Owner)
	binary.BigEndian.PutUint64(b[8:], s.Seed)
	return min(Actor(shortHash(b[:])), BlockActor-1) // never BlockActor or draftActor
}

func shortHash(b []byte) uint64 {
	sum := sum256(b)
	return max(1, binary.BigEndian.Uint64(sum[:]))
}

// Pen is an id generator. It provides the ids for the characters and elements that one writer inserts into the texts and lists of
// one variable. It consists of a [Signature], which gives the actor of the ids, and a counter. It is never stored: after a crash
// or a restore, a new seed gives a new actor. It is safe for concurrent use. The handles through which applications access
// variables have their own Pens, so applications do not need this type.
type Pen struct {
	principal string
	last      atomic.Uint64

	hashOnce  sync.Once // hashes on first use, so that a WebAssembly program without sequences does not link SHA-256
	signature Signature
	actor     Actor
}

// NewPen returns a Pen whose counters start after last. The seed must be random, and not 0. principal is the principal of the
// device that pushes the drafts, or "" if the drafts go to a replica or into a transaction.
func NewPen(principal string, seed, last uint64) *Pen {
	p := &Pen{principal: principal, signature: Signature{Seed: seed}}
	p.last.Store(last)
	return p
}

// Draft is like [NewDraft], for a draft that may change texts and lists.
func (p *Pen) Draft() *Minter { return &Minter{Actor: draftActor, draft: true, idSource: p} }

// Take uses up n consecutive ids, and returns the first.
func (p *Pen) Take(n int) (first Dot, _ Signature) {
	p.hashOnce.Do(func() {
		if p.principal != "" {
			p.signature.Owner = shortHash([]byte("clients " + p.principal)) // must match the ledger's hash; see OwnedBy
		}
		p.actor = p.signature.Name()
	})

	return Dot{p.actor, p.last.Add(uint64(n)) - uint64(n) + 1}, p.signature
}

// takeIDs returns the first of n consecutive ids for a sequence, and the signature that its delta has to carry. m may be nil if n is 0.
func (m *Minter) takeIDs(n int) (first Dot, _ Signature) {
	switch {
	case m != nil && m.idSource != nil:
		m.hasInserted = m.hasInserted || n > 0
		return m.idSource.Take(n)
	case n > 0:
		first = m.Mint()
		m.Next += uint64(n - 1)
	}

	return first, Signature{}
}

// Inserts reports whether a minter of [Pen.Draft] has allocated any ids.
func (m *Minter) Inserts() bool { return m.hasInserted }

// Footprint lists the ids that occur in the draft of a text or a list.
type Footprint struct {
	Signature
	// Made has the ids that the draft inserts. Needs has the ids that it attaches to, deletes or moves.
	Made, Needs Context
}

// BuildsOn reports whether the draft needs any of the given ids.
func (f *Footprint) BuildsOn(ids *Context) bool { return ids.overlaps(&f.Needs) }

// Orphaned is the reason for refusing a draft that needs ids that the variable lacks.
const Orphaned = "the change builds on an insertion that was refused, or has not arrived: make it again after that one"

var (
	errUnsigned = errors.New("crdt: a change of a text or a list has no writer: make it with the minter that Mutate or variable.Draft gives")
	// ErrOtherWriter means that a change uses the ids of a device, but was not pushed by that device.
	ErrOtherWriter = errors.New("crdt: the change of a text or a list is in the name of another writer: make it again")
)

// checkWriter returns an error if the draft inserts ids that do not belong to its signature.
func (f *Footprint) checkWriter() error {
	if f.Made.IsEmpty() {
		return nil
	}

	actor := f.Name()
	for r := range f.Made.Runs() {
		switch {
		case r.Actor == draftActor:
			return errUnsigned
		case r.Actor != actor || f.IsZero():
			return &ForeignChange{r.Actor}
		}
	}

	return nil
}

// checkSigned checks the signature of a sequence's draft, and reports whether Effect should create a delta. It returns false
// without an error if m only inspects the draft; see effectOptions. A signature with an owner may insert only in a device's change,
// where the caller checks the owner with Findings.OwnedBy.
func (m *Minter) checkSigned(f Footprint) (bool, error) {
	if m != nil && m.options.walk != nil {
		return false, nil
	}

	m.noteDependent(true) // its positions may refer to different ids in a later state
	if err := f.checkWriter(); err != nil || m != nil && m.options.checkOnly {
		return false, err
	}

	if n := m.deviceSettings(); n != nil {
		n.Found.Sequences = append(n.Found.Sequences, f)
	} else if f.Owner != 0 && !f.Made.IsEmpty() {
		return false, ErrOtherWriter
	}

	return true, nil
}

// OwnedBy reports whether a principal may use all signatures in a change. owner is the ledger's hash of that principal. If
// allowSecret is true, signatures without an owner are allowed too.
func (f *Findings) OwnedBy(owner [16]byte, allowSecret bool) bool {
	// A draft passes if it has this owner, or no signature at all, or, with allowSecret, a signature without an owner.
	for _, s := range f.Sequences {
		if s.Owner != binary.BigEndian.Uint64(owner[:]) && (s.Owner != 0 || !allowSecret && !s.IsZero()) {
			return false
		}
	}

	return true
}

// checkSequence admits the draft of a sequence. stateHas reports whether the state has all ids of a run. contradicts is true if
// the draft gives a known id a different anchor or element. The ids that the draft needs must already exist. Otherwise an
// insertion would never become visible, and a deletion would remove text that is typed later. a.InBlock is set if the write
// belongs to a transaction, and a.Stranger if its writer is untrusted. A refusal is Hopeless if no replica would admit the write.
func (a *Admission) checkSequence(f Footprint, stateHas func(Run) bool, contradicts bool) {
	a.Depends = true // the result depends on the replica's state
	a.Work += f.Made.NumRuns() + f.Needs.NumRuns()
	if err := f.checkWriter(); err != nil || contradicts {
		a.Refuse(Hopeless, "the change inserts under names that are taken: read the variable, and make the change again")
		return
	}

	a.Made.Join(&f.Made)
	if a.InBlock && !a.Stranger { // the transaction's earlier writes may have ids from other silos
		return
	}

	missing := f.Needs.minus(&f.Made)
	if a.Earlier != nil {
		missing = missing.minus(a.Earlier)
	}

	// The state lacks the transaction's earlier writes, so an untrusted transaction may refer to any id of its own writer. This
	// requires a signature without an owner, because signatures with an owner are known to other devices.
	var ownWriter Actor
	if a.InBlock && f.Owner == 0 {
		ownWriter = f.Name()
	}

	for r := range missing.Runs() {
		if r.Actor != ownWriter && a.Refused == nil && !stateHas(r) {
			a.refuseOrphan()
		}
	}
}

func (a *Admission) refuseOrphan() {
	a.Refused = &Inadmissible{Fault: Unseen, Reason: Orphaned, Orphan: true}
}
