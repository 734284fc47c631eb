package gateway

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A device, the carrier, may hand in signed changes that a friend, the author, has made. friend.Notary calls Vet, Renamed
// and Apply of friend.Silo for these. Apply runs the ordinary hand-in (handin.go) as the author. But the ledger records no
// refusal of a carried change: the author may have made an earlier change that allows it, and is to hear the verdict itself.

// Vet refuses a unit that is too heavy, has a variable that cannot be shared, or builds on changes that the cluster has
// lost.
func (o *friendRequest) Vet(p *friend.Opened) error {
	config := &o.holds.config
	for _, c := range p.Changes {
		if err := o.shareable(c.Variable); err != nil {
			return asFinal(err)
		}
		if err := weighOperation(config.Kinds[c.Variable.Kind()], c.Op, meter.For(config.MaxMessage)); err != nil {
			return friend.Refusal{Why: err}
		}
	}

	// Past is the marks that the author had seen. Units with the same marks need one verdict.
	if bytes.Equal(p.Past, o.judged) {
		return nil
	}

	past, err := device.DecodePast(p.Past)
	if err != nil {
		return friend.Refusal{Why: err}
	}

	past.Cluster = o.config.Cluster
	switch verdict, err := o.holds.judge(o.ctx, &past); {
	case err != nil:
		return err
	case verdict > device.Same: // the dots that it removes may be those of other elements now
		return friend.Refusal{Why: errors.New("its author has seen changes that the cluster has lost")}
	}

	o.judged = p.Past
	return nil
}

// Renamed gives other names to the dots that an operation has observed. An operation of a type without that method stays as
// it is.
func (o *friendRequest) Renamed(id wire.ID, op []byte, by crdt.Renaming) ([]byte, error) {
	type renaming interface {
		Renamed(op []byte, by crdt.Renaming) ([]byte, error)
	}

	if l, ok := o.holds.config.Kinds[id.Kind()].Variable().Lattice.(renaming); ok {
		return l.Renamed(op, by)
	}

	return op, nil
}

// stoppedSequences says why sequences have stopped in a hand-in that a friend has carried.
type stoppedSequences map[commit.Sequence]error

// all stops the sequences of some changes. One that has stopped already keeps its reason.
func (s stoppedSequences) all(changes []commit.Change, why error) stoppedSequences {
	for _, c := range changes {
		s[c.Sequence()] = cmp.Or(s[c.Sequence()], why)
	}
	return s
}

// withoutRefusals takes out what is refused, with the rest of its group and of its sequence.
func (s stoppedSequences) withoutRefusals(changes []commit.Change) (rest []commit.Change) {
	for unit := range commit.Units(changes) {
		if i := slices.IndexFunc(unit, func(c commit.Change) bool { return c.Refusal != 0 || s[c.Sequence()] != nil }); i >= 0 {
			s.all(unit, errNotTaken)
		} else {
			rest = append(rest, unit...)
		}
	}

	return rest
}

// A carrier is not told what a hook has said of somebody else.
var (
	errNotTaken = friend.Refusal{Why: errors.New("the silos take it only from its author, if at all")}
	errPutOff   = errors.New("the silos cannot take changes of its author now")
)

// Apply makes the hand-in that the author's device would make, under the author's rights, claims and quotas.
func (o *friendRequest) Apply(author string, changes []commit.Change) (stopped map[commit.Sequence]error, err error) {
	carrier := o.guest
	s := stoppedSequences{}
	g := &Guest{Principal: author, Session: carrier.Session, Authorize: carrier.Authorize, rechecked: carrier.rechecked}
	if carrier.sessionQuota != nil {
		carrier.sessionQuota.worked(o.ctx, sessionWork) // not the author: a carrier can repeat a denied unit at will
		var over *wire.OverQuota
		g.sessionQuota, over = carrier.sessionQuota.quotas.openUnpaced(author)
		if over != nil {
			return s.all(changes, errPutOff), nil
		}
		defer g.sessionQuota.close()
	}

	claims, err := o.claimsOfAuthor(author)
	if err != nil {
		o.config.Logger.Debug("a change that a friend has handed in waits for its author", "error", err)
		return s.all(changes, errPutOff), nil
	}

	g.claims.Store(claims)
	defer func() {
		if p := recover(); p != nil { // or a friend could make all requests of the carrier fail
			o.config.Logger.Error("a hook or a type has panicked on a change that a friend has handed in", "author", author, "panic", fmt.Sprint(p))
			stopped = s.all(changes, errNotTaken)
			err = nil
		}
	}()

	// Shared tells the ledger that other devices may have built on these changes. Open stays zero: only the author knows which
	// receipts it needs no more.
	h := commit.HandIn{Device: changes[0].Opening.Device, Shared: true, Changes: slices.Clone(changes)}

	// This holder stands for the author, and holds nothing. With stoppedSequences set, holder.append leaves refused changes
	// out of the entry, and notes their sequences in s.
	as := &holder{holds: o.holds, guest: g, stoppedSequences: s}
	propose := as.propose
	if h.HasGroup() {
		propose = as.proposeInOrder
	}

	handed, err := propose(o.ctx, h)
	if err != nil {
		return nil, err
	}

	for _, a := range handed.Sequences {
		carrier.written.add(a.Variable)
		if a.Stop == commit.CauseLater {
			s[a.Sequence] = cmp.Or(s[a.Sequence], errPutOff)
		} else if a.Stop != 0 {
			s[a.Sequence] = errNotTaken
		}
	}

	return s, o.config.Applied(o.ctx, handed.Pos)
}
