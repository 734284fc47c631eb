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

// A replica admits a write by comparing it with its state (crdt.Admission). It refuses a write that would not count, or
// would keep later ones from counting. That happens before it makes the write (writer.go), when it prepares the write for an
// atomic block (write.go), and when a gateway calls AdmitChanges before a device's changes go to the ledger.
//
// The variable's type does the comparing. This file supplies the facts: Maker, in whose name the write takes effect;
// Stranger; Handed, for a change that a device has prepared; and Member, which says who may still write. The type answers in
// the same struct: Refused; Changed, if it has corrected the write; Depends, if another state may give another result;
// Amount, a stranger's large amount for a counter; Made, the insertions into texts and lists; and Work, the cost of the
// check.
//
// prepare turns a refusal into an error. If a replica lacks what the write has observed, or has no room for it, the error
// lets the caller try the next replica. So the write reaches the store whose dots it names, which knows for sure whether
// they exist.

// ledger is the actor in whose name atomic blocks and the changes of devices take effect.
const ledger = commit.Actor

// admittingObject and admittingLattice are implemented by the types of package variable.
type (
	admittingObject interface {
		Admit(op []byte, a *crdt.Admission) (prepared []byte, err error)
	}
	admittingLattice interface {
		Skip(actor crdt.Actor, own []byte, last uint64) ([]byte, error)
		Minted(actor crdt.Actor, own []byte) uint64
		AdmitBlock(ops [][]byte) error
	}
)

// ForSessions makes replicas treat the client's writes as those of strangers: users who are not trusted. Call it before the first use. It
// returns c.
func (c *Client) ForSessions() *Client {
	c.stranger = true
	return c
}

// strangerKey marks the context of a stranger's write.
type strangerKey struct{}

// admission is the check of one write, and the variable that it is for.
type admission struct {
	crdt.Admission
	target
	grant view.Grant // zero unless a process makes the write
}

// admitter decides whether a write fits the state of a variable here.
type admitter struct {
	cfg       *Config
	placement *placementPointer
	fence     *fence

	promises promises
}

// admission returns the check of a write that will take effect in the name of maker.
func (ad *admitter) admission(ctx context.Context, t target, maker crdt.Actor) *admission {
	a := &admission{Admission: crdt.Admission{Maker: maker, InBlock: maker == ledger}, target: t}
	if grant, ok := ctx.Value(grantKey{}).(view.Grant); ok {
		a.grant = grant
	}
	if ctx.Value(strangerKey{}) != nil {
		a.Stranger, a.Member = true, ad.isMember
	}
	return a
}

// isMember says whether an actor is the ledger, or the store of a silo. One that is down counts while it keeps variables, or
// may have writes that have not arrived.
func (ad *admitter) isMember(actor crdt.Actor) bool {
	if actor == ledger || actor == ad.cfg.Actor {
		return true
	}
	v := ad.placement.Load().view
	is := func(m view.Member) bool { return ad.cfg.ActorOf(m.ID) == actor && (m.Keeps() || ad.cfg.hasData(m)) }
	return v != nil && ad.cfg.ActorOf != nil && slices.ContainsFunc(v.Members, is)
}

// prepare admits an operation, and returns it prepared. A refusal is a wire.ErrNotExecuted if another replica may admit the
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
		a.Promised = ad.promises.of(a.id)
	}
	prepared, err := admitting.Admit(op, &a.Admission)
	switch r := a.Refused; {
	case err != nil:
		return nil, err
	case r == nil && a.Amount > 0 && a.Promised > mostPromised(a.Amount):
		return nil, fmt.Errorf("the counter has taken too many amounts of this size in the last minutes: use a smaller one than %d: %w", a.Amount, wire.ErrTooLarge)
	case r == nil:
		if a.Amount > 0 && a.at.view != nil { // each replica may promise as much at this moment
			ad.promises.add(a.id, a.Amount, len(a.replicas()))
		}
		return prepared, nil
	// The write names dots of r.Actor that the state lacks. Another replica may have them, unless they are this store's.
	case r.Fault == crdt.Unseen && r.Actor != ad.cfg.Actor:
		return nil, fmt.Errorf("%w: %w", r, wire.ErrNotExecuted)
	// This store has no room for the write. Another replica writes in its own name, and may have room.
	case r.Fault == crdt.Full && a.Maker == ad.cfg.Actor:
		return nil, fmt.Errorf("%w: %w: %w", r, wire.ErrTooLarge, wire.ErrNotExecuted)
	case r.Fault == crdt.Full, r.Fault == crdt.TooMuch:
		return nil, fmt.Errorf("%w: %w", r, wire.ErrTooLarge)
	case r.Fault == crdt.Hopeless:
		return nil, hopeless{r}
	}
	return nil, a.Refused
}

// hopeless is the error of a write that no replica admits. Another silo gets its text, and errHopeless as its cause.
type hopeless struct{ error }

var errHopeless = &crdt.Inadmissible{Fault: crdt.Hopeless, Reason: "no replica admits the write"}

func (e hopeless) Unwrap() []error { return []error{e.error, errHopeless} }

// promises sums, for each counter, the large amounts of strangers that this replica has admitted lately. The state shows an
// amount only later, so without these sums many concurrent writes could claim the same room. They are kept for two periods
// of promiseTime: last is the present one. Its lock is a leaf.
type promises struct {
	mu           sync.Mutex
	began        time.Time
	last, before map[wire.ID]uint64
}

// promiseTime is how long an amount counts at least. That is longer than a block of a session takes.
const promiseTime = time.Minute

// mostPromised is how much may be promised already when an amount is admitted. The bound is higher for smaller amounts. A
// promise still counts after the state shows its amount, and promises of huge amounts must not keep smaller ones out.
func mostPromised(amount uint64) uint64 {
	return uint64(bits.LeadingZeros64(amount)) * 2 * crdt.MaxAmount
}

func (p *promises) of(id wire.ID) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if age := time.Since(p.began); age > 2*promiseTime {
		p.began, p.last, p.before = time.Now(), nil, nil
	} else if age > promiseTime {
		p.began, p.last, p.before = time.Now(), nil, p.last
	}
	return sum(p.last[id], p.before[id])
}

func (p *promises) add(id wire.ID, amount uint64, times int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil {
		p.last = map[wire.ID]uint64{}
	}
	for range times {
		p.last[id] = sum(p.last[id], amount)
	}
}

// sum adds, and stops at the largest uint64.
func sum(a, b uint64) uint64 {
	if n, carry := bits.Add64(a, b, 0); carry == 0 {
		return n
	}
	return math.MaxUint64
}

// AdmitBlock says why the operations of a client's atomic block may not go to the ledger. It checks what no replica has seen: how
// they refer to each other.
func AdmitBlock(kinds map[string]wire.Kind, ops []commit.Operation) error {
	if len(ops) < 2 {
		return nil
	}
	each := map[wire.ID][][]byte{}
	for _, o := range ops {
		each[o.Variable] = append(each[o.Variable], o.Op)
	}
	for id, ops := range each {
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

// MaxWork bounds the crdt.Admission.Work of one hand-in. Its remaining changes wait for the next hand-in. That much work
// takes some tens of milliseconds.
const MaxWork = 1 << 17

// AdmitChanges checks a device's changes of one variable against its state, before they go to the ledger with the time now.
// It corrects a change in place, or sets its Refusal. The Refusal commit.CauseLater means that this change and all after it
// were not checked. After an error all changes have to wait.
//
// A replica on another silo is asked only about the changes that depend on the state. A replica of an earlier release admits
// all.
func (h *Host) AdmitChanges(ctx context.Context, id wire.ID, now int64, changes []*commit.Change) (work int, _ error) {
	return h.AdmitAfter(ctx, id, now, new(Inserted), changes)
}

// Inserted is what admitted changes have inserted into the texts and lists of a variable: an encoded crdt.Context, or nothing.
type Inserted []byte

// AdmitAfter is AdmitChanges for changes that follow others in the same entry of the ledger. It adds to what those have inserted.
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
	at := h.placement.Load()
	// A silo that does not serve the variable checks what it can without the state, and asks only about the rest.
	if replica := at.view != nil && h.placer.serves(target{at, k, id}) == nil; !replica {
		changes = h.admitter.dependent(k, now, changes)
	}
	if len(changes) == 0 {
		return 0, nil
	}
	// amount carries the time. The request changes nothing, so atReplica may repeat it at another replica.
	r := request{op: opAdmit, kind: id.Kind(), key: id.Key(), amount: uint64(now), applied: h.remote.recent.of(id), body: *inserted}
	here := func(at *placement) error {
		answer, err := h.admitHere(ctx, target{at, k, id}, r.with(changes))
		work, *inserted = work+int(answer.version), answer.body
		return firstOf(err, answer.correct(changes))
	}
	elsewhere := func() error {
		for r, rest := r, changes; len(rest) > 0; {
			n, size := 1, len(rest[0].Op)
			for ; n < len(rest) && size+len(rest[n].Op) < h.cfg.Limit/2; n++ {
				size += len(rest[n].Op) + 16
			}
			answer, err := h.remote.atReplica(ctx, r.with(rest[:n]), h.cfg.Self, true)
			if err != nil && !errors.Is(err, wire.ErrUnsupported) {
				return err
			}
			work, r.body, *inserted = work+int(answer.version), answer.body, answer.body
			if err := answer.correct(rest[:n]); err != nil || answer.more {
				return err
			}
			rest = rest[n:]
		}
		return nil
	}
	err = h.placer.nearest(ctx, k, id, here, elsewhere)
	if notExecuted(err) && ctx.Err() == nil { // no replica has the dots that they name: ask again, and let those count as lost
		r.resumed = true
		err = h.placer.nearest(ctx, k, id, here, elsewhere)
	}
	return work, err
}

// dependent returns the changes that only a replica can check: those that the empty state refuses or corrects, and those
// whose verdict depends on the state.
func (ad *admitter) dependent(k *wire.VariableKind, now int64, changes []*commit.Change) []*commit.Change {
	empty, ok := k.Lattice.New().(admittingObject)
	return slices.DeleteFunc(slices.Clone(changes), func(c *commit.Change) bool {
		if !ok {
			return true
		}
		a := crdt.Admission{Maker: ledger, Now: now, Stranger: true, Handed: true, Member: ad.isMember}
		_, err := empty.Admit(c.Op, &a)
		return err == nil && a.Refused == nil && !a.Depends && !a.Changed
	})
}

// with returns an opAdmit for some changes.
func (r request) with(changes []*commit.Change) request {
	r.items = make([]item, len(changes))
	for i, c := range changes {
		r.items[i].delta = c.Op
	}
	return r
}

// admitHere answers opAdmit. The reply has an item for each change that is not admitted as it is: hash is the change's index
// from 1 on, key the reason of a refusal, and delta the corrected operation. The reply's version is the work done. If more
// is set, the changes from index at on were not checked. The bodies of request and reply are an Inserted.
//
// resumed marks a second round, after no replica had all the dots that the changes name. A dot that the ledger has made then
// counts as lost, if this replica lacks it although it has applied that part of the log. A dot that the ledger has not made
// yet never does, because it may still go to the element of another writer.
func (h *Host) admitHere(ctx context.Context, t target, r request) (reply, error) {
	var minted uint64
	if l, ok := t.kind.Lattice.(admittingLattice); ok && r.resumed && h.cfg.LedgerKeeps != nil {
		if own, pos := h.cfg.LedgerKeeps(t.id); h.position.await(ctx, pos) {
			minted = l.Minted(ledger, own)
		}
	}
	lags := h.position.now() < r.applied
	answer, err := h.admitEach(t, r, minted, false)
	if lags && notExecuted(err) && h.position.await(ctx, r.applied) { // the device may name what its last hand-in has made
		answer, err = h.admitEach(t, r, minted, false)
	}
	// Orphan says that the state lacks a character or a list element that a change is attached to. Its id does not tell
	// which replica has it, so this replica fetches from the others before it refuses for good.
	if why, ok := errors.AsType[*crdt.Inadmissible](err); ok && why.Orphan && r.resumed && h.catchUpFully(ctx, t) {
		return h.admitEach(t, r, minted, true)
	}
	return answer, err
}

// catchUpFully has this replica catch up with the ledger, and with the other replicas: with a majority, if one is down. It says
// whether that has worked.
func (h *Host) catchUpFully(ctx context.Context, t target) bool {
	if h.cfg.CatchUp != nil {
		if pos, err := h.cfg.CatchUp(ctx); err != nil || !h.position.await(ctx, pos) {
			return false
		}
	}
	level := h.HighestLevel(t.id)
	return h.Read(wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = wire.Consistency{Level: level} }), t.id, func(wire.Object) {}) == nil
}

// admitEach checks the changes of an opAdmit in order. It locks the variable for one change at a time, so that other writers
// can go on. The ledger's dots up to minted count as lost if the state lacks them. sure says that this replica has just
// caught up: a change that is attached to a character which the state lacks is then refused for good.
func (h *Host) admitEach(t target, r request, minted uint64, sure bool) (answer reply, err error) {
	var earlier crdt.Context
	if len(r.body) > 0 {
		if earlier, err = crdt.DecodeContext(r.body); err != nil {
			return reply{}, err
		}
	}
	for i, change := range r.items {
		if answer.version >= MaxWork {
			answer.more, answer.at = true, uint64(i)
			break
		}
		a := &admission{Admission: crdt.Admission{Maker: ledger, Now: int64(r.amount), Stranger: true, Handed: true, Member: h.admitter.isMember, Minted: minted, Earlier: &earlier}, target: t}
		var op []byte
		var refusal error
		if err := h.readHere(t.kind, t.id, func(o wire.Object) { op, refusal = h.admitter.prepare(o, change.delta, a) }); err != nil {
			return reply{}, err
		}
		if refusal == nil {
			earlier.Join(&a.Made)
		} else if sure && a.Refused != nil && a.Refused.Orphan {
			refusal = errors.New(crdt.Orphaned)
		}
		// The change is not refused for good. Another replica may admit it. An Early change counts once the clock has moved
		// on.
		if notExecuted(refusal) || a.Refused != nil && a.Refused.Fault == crdt.Early {
			if answer.version < MaxWork/64 { // else the next replica would repeat much work, and nobody would count it
				return reply{}, refusal
			}
			answer.more, answer.at = true, uint64(i)
			break
		}
		if answer.version += uint64(a.Work); refusal != nil {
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

// correct applies the answer to an opAdmit. A refusal that is there already stays.
func (r reply) correct(changes []*commit.Change) error {
	if r.more && r.at < uint64(len(changes)) {
		changes[r.at].Refusal = commit.CauseLater
	}
	return r.items.each(func(i item) {
		if i.hash == 0 || i.hash > uint64(len(changes)) || changes[i.hash-1].Refusal != 0 {
			return
		}
		c := changes[i.hash-1]
		if c.Op = i.delta; i.key != "" {
			c.Refusal, c.Reason = commit.CauseInvalid, i.key
		}
	})
}
