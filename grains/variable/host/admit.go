package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A replica admits a write by validating it against its state (crdt.Admission). It refuses a write that would have no effect, or
// that would prevent later writes from taking effect. Admission happens before the replica applies a write (writer.go), when it
// prepares a write for a transaction (write.go), and when a gateway (the part of a silo that serves devices) calls AdmitChanges
// before a device's changes go to the ledger.
//
// The variable's type does the validation. This file fills in the inputs of the crdt.Admission: Maker, the actor in whose name
// the write takes effect; InBlock, for a write in a transaction; Stranger, for an untrusted user; Promised, the counter amounts that
// are already reserved; Handed, for a change that a device has prepared and pushed; and Member, which reports whether an actor may
// still write. The type returns its results in the same struct: Refused; Changed, if it has corrected the write; Depends, if another
// state may give another result; Amount, a large amount that an untrusted user adds to a counter; Made, the insertions into texts and
// lists; and Work, the cost of the check.
//
// prepare turns a refusal into an error. If a replica lacks changes that the write has observed, or has no capacity for the
// write, the error lets the caller try the next replica. The write thus reaches the store whose dots it refers to, and that store
// knows for certain whether the dots exist.

// ledgerActor is the actor in whose name transactions and the changes of devices take effect.
const ledgerActor = commit.Actor

// admittingObject and admittingLattice are the optional methods by which a type takes part in admission. Skip advances an actor's dot
// counter past last, Minted returns the last dot that the actor has allocated, and AdmitBlock checks the operations of one
// transaction together. The types of package variable implement them.
type (
	admittingObject interface {
		Admit(op []byte, a *crdt.Admission) (prepared []byte, err error)
	}
	admittingLattice interface {
		Skip(actor crdt.Actor, writerState []byte, last uint64) ([]byte, error)
		Minted(actor crdt.Actor, writerState []byte) uint64
		AdmitBlock(ops [][]byte) error
	}
)

// ForSessions makes replicas treat the client's writes as those of untrusted users. Call it before the first use. It returns c.
func (c *Client) ForSessions() *Client {
	c.untrusted = true
	return c
}

// untrustedKey is the context key that marks the write of an untrusted user.
type untrustedKey struct{}

// admission is the check of one write, and the variable that it is for.
type admission struct {
	crdt.Admission
	target
	grant view.Grant // zero unless a process makes the write
}

// admitter validates writes against the local state of a variable.
type admitter struct {
	cfg       *Config
	placement *placementPointer
	fence     *fence

	reservations reservations
}

// newAdmission returns the admission for a write that will take effect in the name of author.
func (ad *admitter) newAdmission(ctx context.Context, t target, author crdt.Actor) *admission {
	a := &admission{Admission: crdt.Admission{Maker: author, InBlock: author == ledgerActor}, target: t}
	if grant, ok := ctx.Value(grantKey{}).(view.Grant); ok {
		a.grant = grant
	}
	if ctx.Value(untrustedKey{}) != nil {
		a.Stranger, a.Member = true, ad.isMember
	}

	return a
}

// isMember reports whether an actor is the ledger or the store of a silo. A silo that is down counts as long as it is assigned
// variables (Keeps), or may have writes that have not reached the others.
func (ad *admitter) isMember(actor crdt.Actor) bool {
	if actor == ledgerActor || actor == ad.cfg.Actor {
		return true
	}

	v := ad.placement.Load().view
	matches := func(m view.Member) bool { return ad.cfg.ActorOf(m.ID) == actor && (m.Keeps() || ad.cfg.hasData(m)) }
	return v != nil && ad.cfg.ActorOf != nil && slices.ContainsFunc(v.Members, matches)
}

// prepare admits an operation, and returns its prepared form. A refusal is a wire.ErrNotExecuted if another replica may admit the
// operation. The caller has locked the object.
func (ad *admitter) prepare(o wire.Object, op []byte, a *admission) ([]byte, error) {
	if !a.Handed {
		a.Now = ad.cfg.Now().UnixNano()
	}

	if err := ad.fence.admit(a.grant); err != nil {
		return nil, err
	}

	admitting, ok := o.(admittingObject)
	switch {
	case !ok && a.Handed:
		return op, nil
	case !ok:
		return o.Prepare(a.Now, op)
	case a.Stranger:
		a.Promised = ad.reservations.total(a.id)
	}

	prepared, err := admitting.Admit(op, &a.Admission)
	switch r := a.Refused; {
	case err != nil:
		return nil, err
	case r == nil && a.Amount > 0 && a.Promised > maxReserved(a.Amount):
		return nil, fmt.Errorf("the counter has taken too many amounts of this size in the last minutes: use a smaller one than %d: %w",
			a.Amount, wire.ErrTooLarge)
	case r == nil:
		if a.Amount > 0 && a.placement.view != nil { // each replica may be reserving the same amount concurrently
			ad.reservations.add(a.id, a.Amount, len(a.replicas()))
		}
		return prepared, nil
		// The write refers to dots of r.Actor that the state lacks. Another replica may have them, unless they are this store's.
	case r.Fault == crdt.Unseen && r.Actor != ad.cfg.Actor:
		return nil, fmt.Errorf("%w: %w", r, wire.ErrNotExecuted)
		// This store has no capacity for the write. Another replica writes as a different actor, and may have capacity.
	case r.Fault == crdt.Full && a.Maker == ad.cfg.Actor:
		return nil, fmt.Errorf("%w: %w: %w", r, wire.ErrTooLarge, wire.ErrNotExecuted)
	case r.Fault == crdt.Full, r.Fault == crdt.TooMuch:
		return nil, fmt.Errorf("%w: %w", r, wire.ErrTooLarge)
	case r.Fault == crdt.Hopeless:
		return nil, neverAdmissibleError{r}
	}

	return nil, a.Refused
}

// neverAdmissibleError is the error of a write that no replica will admit (the fault crdt.Hopeless). A remote caller receives its
// text, with errNeverAdmissible as the cause.
type neverAdmissibleError struct{ error }

var errNeverAdmissible = &crdt.Inadmissible{Fault: crdt.Hopeless, Reason: "no replica admits the write"}

func (e neverAdmissibleError) Unwrap() []error { return []error{e.error, errNeverAdmissible} }

// reservations sums, per counter, the large amounts from untrusted users that this replica has admitted recently. An amount appears
// in the state only later, so without these sums many concurrent writes could claim the same part of the counter's remaining
// range. The sums are kept for the current and the previous reservationPeriod. Its lock is a leaf.
type reservations struct {
	mu                sync.Mutex
	periodStart       time.Time
	current, previous map[wire.ID]uint64
}

// reservationPeriod is the minimum time for which an admitted amount counts. It is longer than a transaction of an untrusted user
// takes.
const reservationPeriod = time.Minute

// maxReserved returns the highest total that may already be reserved when amount is admitted. The limit is higher for smaller
// amounts, because a reservation still counts after its amount has appeared in the state, and reservations of huge amounts must
// not lock out smaller ones.
func maxReserved(amount uint64) uint64 {
	return uint64(bits.LeadingZeros64(amount)) * 2 * crdt.MaxAmount
}

func (p *reservations) total(id wire.ID) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()

	if age := time.Since(p.periodStart); age > 2*reservationPeriod {
		p.periodStart = time.Now()
		p.current = nil
		p.previous = nil
	} else if age > reservationPeriod {
		p.periodStart, p.current, p.previous = time.Now(), nil, p.current
	}

	return saturatingAdd(p.current[id], p.previous[id])
}

func (p *reservations) add(id wire.ID, amount uint64, times int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.current == nil {
		p.current = map[wire.ID]uint64{}
	}

	for range times {
		p.current[id] = saturatingAdd(p.current[id], amount)
	}
}

// saturatingAdd returns a+b, or the largest uint64 if that overflows.
func saturatingAdd(a, b uint64) uint64 {
	if n, carry := bits.Add64(a, b, 0); carry == 0 {
		return n
	}
	return math.MaxUint64
}

// AdmitBlock returns an error if the operations of a client's transaction must not go to the ledger. It checks how the operations
// refer to each other, which no replica has seen.
func AdmitBlock(kinds map[string]wire.Kind, ops []commit.Operation) error {
	if len(ops) < 2 {
		return nil
	}

	opsByVariable := map[wire.ID][][]byte{}
	for _, o := range ops {
		opsByVariable[o.Variable] = append(opsByVariable[o.Variable], o.Op)
	}

	for id, ops := range opsByVariable {
		k := kinds[id.Kind()].Variable()
		if k == nil || len(ops) < 2 {
			continue
		}

		if l, ok := k.Lattice.(admittingLattice); ok {
			if err := l.AdmitBlock(ops); err != nil {
				return fmt.Errorf("variable %v: %w: %w", id, err, wire.ErrDenied)
			}
		}
	}

	return nil
}

// MaxWork limits the crdt.Admission.Work of one push from a device. The remaining changes wait for the next push. This much work
// takes some tens of milliseconds.
const MaxWork = 1 << 17

// AdmitChanges validates a device's changes to one variable against its state, before they go to the ledger with the timestamp
// now. It corrects a change in place, or sets its Refusal. The Refusal commit.CauseLater means that this change and all later
// ones were not checked. After an error, all changes have to wait.
//
// A replica on another silo is asked only about the changes that depend on the state. A replica of an earlier release admits all
// changes.
func (h *Host) AdmitChanges(ctx context.Context, id wire.ID, now int64, changes []*commit.Change) (work int, _ error) {
	return h.AdmitAfter(ctx, id, now, new(Inserted), changes)
}

// Inserted describes the elements that admitted changes have inserted into the texts and lists of a variable. It is an encoded
// crdt.Context, or empty.
type Inserted []byte

// AdmitAfter is like AdmitChanges, for changes that follow others in the same ledger entry. inserted holds the insertions of the
// earlier changes, and AdmitAfter adds the new ones to it.
func (h *Host) AdmitAfter(ctx context.Context, id wire.ID, now int64, inserted *Inserted, changes []*commit.Change) (work int, _ error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, err
	}

	var refusal error
	if h.IsDeleted(id) {
		refusal = wire.ErrDeleted
	} else if k.Global {
		refusal = wire.ErrGlobalOnDevice
	}

	if refusal != nil {
		for _, c := range changes {
			c.Op, c.Refusal, c.Reason = nil, commit.CauseInvalid, refusal.Error()
		}
		return 0, nil
	}

	p := h.placement.Load()

	// A silo that does not serve the variable checks what it can without the state, and asks only about the rest.
	if isServing := p.view != nil && h.placer.checkServes(target{p, k, id}) == nil; !isServing {
		changes = h.admitter.stateDependentChanges(k, now, changes)
	}

	if len(changes) == 0 {
		return 0, nil
	}

	// The amount field carries the timestamp. The request changes nothing, so sendToReplica may retry it at another replica.
	r := request{op: opAdmit, kind: id.Kind(), key: id.Key(), amount: uint64(now), applied: h.remote.recent.positionOf(id), body: *inserted}
	local := func(p *placement) error {
		answer, err := h.admitHere(ctx, target{p, k, id}, r.withChanges(changes))
		work = work + int(answer.version)
		*inserted = answer.body
		return firstError(err, answer.applyResults(changes))
	}

	remote := func() error {
		for r, rest := r, changes; len(rest) > 0; {
			n, size := 1, len(rest[0].Op)
			for ; n < len(rest) && size+len(rest[n].Op) < h.cfg.Limit/2; n++ {
				size += len(rest[n].Op) + 16
			}

			answer, err := h.remote.sendToReplica(ctx, r.withChanges(rest[:n]), h.cfg.Self, true)
			if err != nil && !errors.Is(err, wire.ErrUnsupported) {
				return err
			}

			work = work + int(answer.version)
			r.body = answer.body
			*inserted = answer.body

			if err := answer.applyResults(rest[:n]); err != nil || answer.more {
				return err
			}

			rest = rest[n:]
		}

		return nil
	}

	err = h.placer.runAtNearest(ctx, k, id, local, remote)
	if notExecuted(err) && ctx.Err() == nil { // no replica has the dots that the changes refer to: ask again, and let those dots count as lost
		r.resumed = true
		err = h.placer.runAtNearest(ctx, k, id, local, remote)
	}

	return work, err
}

// stateDependentChanges returns the changes that only a replica can check. Those are the changes that the empty state refuses or
// corrects, and the changes whose admission or refusal depends on the state.
func (ad *admitter) stateDependentChanges(k *wire.VariableKind, now int64, changes []*commit.Change) []*commit.Change {
	empty, ok := k.Lattice.New().(admittingObject)
	return slices.DeleteFunc(slices.Clone(changes), func(c *commit.Change) bool {
		if !ok {
			return true
		}

		a := crdt.Admission{Maker: ledgerActor, Now: now, Stranger: true, Handed: true, Member: ad.isMember}
		_, err := empty.Admit(c.Op, &a)
		return err == nil && a.Refused == nil && !a.Depends && !a.Changed
	})
}

// withChanges returns a copy of an opAdmit request that carries the given changes.
func (r request) withChanges(changes []*commit.Change) request {
	r.items = make([]item, len(changes))
	for i, c := range changes {
		r.items[i].delta = c.Op
	}
	return r
}

// admitHere answers opAdmit. The reply has an item for each change that is not admitted unchanged. In the item, hash is the
// change's index, counted from 1, key is the reason for a refusal, and delta is the corrected operation. reply.version is the
// work done. If reply.more is set, the changes from index reply.at on were not checked. The bodies of the request and the reply
// each hold an Inserted.
//
// request.resumed marks a second round, after no replica had all the dots that the changes refer to. A dot that the ledger has
// minted then counts as lost, if this replica lacks it although it has applied that part of the log. A dot that the ledger has
// not minted yet never counts as lost, because it may still be assigned to another writer's element.
func (h *Host) admitHere(ctx context.Context, t target, r request) (reply, error) {
	// LedgerKeeps returns the ledger's writer state for the variable, and the ledger position as of which it is valid.
	var minted uint64
	if l, ok := t.kind.Lattice.(admittingLattice); ok && r.resumed && h.cfg.LedgerKeeps != nil {
		if writerState, pos := h.cfg.LedgerKeeps(t.id); h.position.await(ctx, pos) {
			minted = l.Minted(ledgerActor, writerState)
		}
	}

	isLagging := h.position.now() < r.applied
	answer, err := h.admitEach(t, r, minted, false)
	if isLagging && notExecuted(err) && h.position.await(ctx, r.applied) { // the device may refer to dots that its last push has created
		answer, err = h.admitEach(t, r, minted, false)
	}

	// Inadmissible.Orphan means that the state lacks a character or list element to which a change is attached. The element's id
	// does not identify a replica that has it, so this replica fetches from the others before it refuses permanently.
	if refusal, ok := errors.AsType[*crdt.Inadmissible](err); ok && refusal.Orphan && r.resumed && h.catchUpFully(ctx, t) {
		return h.admitEach(t, r, minted, true)
	}

	return answer, err
}

// catchUpFully makes this replica catch up with the ledger and with all other replicas, or with a majority if one is down. It
// reports whether it succeeded.
func (h *Host) catchUpFully(ctx context.Context, t target) bool {
	if h.cfg.CatchUp != nil {
		if pos, err := h.cfg.CatchUp(ctx); err != nil || !h.position.await(ctx, pos) {
			return false
		}
	}

	level := h.HighestLevel(t.id)
	return h.Read(wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = wire.Consistency{Level: level} }), t.id, func(wire.Object) {}) == nil
}

// admitEach checks the changes of an opAdmit in order. It locks the variable for one change at a time, so that other writers can
// proceed. The ledger's dots up to minted count as lost if the state lacks them. If caughtUp is set, this replica has just caught
// up, and a change that is attached to a character which the state lacks is refused permanently.
func (h *Host) admitEach(t target, r request, minted uint64, caughtUp bool) (answer reply, err error) {
	var earlier crdt.Context
	if len(r.body) > 0 {
		earlier, err = crdt.DecodeContext(r.body)
		if err != nil {
			return reply{}, err
		}
	}

	for i, change := range r.items {
		if answer.version >= MaxWork {
			answer.more = true
			answer.at = uint64(i)
			break
		}

		a := &admission{
			Admission: crdt.Admission{
				Maker:    ledgerActor,
				Now:      int64(r.amount),
				Stranger: true,
				Handed:   true,
				Member:   h.admitter.isMember,
				Minted:   minted,
				Earlier:  &earlier,
			},
			target: t,
		}

		var op []byte
		var refusal error
		if err := h.readHere(t.kind, t.id, func(o wire.Object) { op, refusal = h.admitter.prepare(o, change.delta, a) }); err != nil {
			return reply{}, err
		}

		if refusal == nil {
			earlier.Join(&a.Made)
		} else if caughtUp && a.Refused != nil && a.Refused.Orphan {
			refusal = errors.New(crdt.Orphaned)
		}

		// The refusal is not permanent. Another replica may admit the change, and a change with the fault crdt.Early becomes valid
		// once the clock has advanced.
		if notExecuted(refusal) || a.Refused != nil && a.Refused.Fault == crdt.Early {
			if answer.version < MaxWork/64 { // otherwise the next replica would repeat a lot of work that is not accounted for
				return reply{}, refusal
			}

			answer.more = true
			answer.at = uint64(i)
			break
		}

		answer.version += uint64(a.Work)
		if refusal != nil {
			reason := refusal.Error()
			answer.items = answer.items.with(item{hash: uint64(i + 1), key: reason[:min(len(reason), commit.MaxReason)]})
		} else if a.Changed {
			answer.items = answer.items.with(item{hash: uint64(i + 1), delta: op})
		}
	}

	if err := h.table.err(); err != nil {
		return reply{}, err
	}

	if !earlier.IsEmpty() {
		answer.body = earlier.Append(nil)
	}

	return answer, nil
}

// applyResults copies the refusals and corrections in the reply to an opAdmit into the changes. An existing refusal is kept.
func (r reply) applyResults(changes []*commit.Change) error {
	if r.more && r.at < uint64(len(changes)) {
		changes[r.at].Refusal = commit.CauseLater
	}

	return r.items.each(func(i item) {
		if i.hash == 0 || i.hash > uint64(len(changes)) || changes[i.hash-1].Refusal != 0 {
			return
		}

		c := changes[i.hash-1]
		c.Op = i.delta
		if i.key != "" {
			c.Refusal = commit.CauseInvalid
			c.Reason = i.key
		}
	})
}
