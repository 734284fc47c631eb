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

// A device, the relay, may push signed changes that a friend, the author, has made. friend.Notary, which serves the requests
// about friends, then calls Vet (validation), Renamed and Apply of friend.Silo. Apply runs the ordinary push (push.go) as the
// author. But the ledger records no refusal of a relayed change: the author may have made an earlier change that allows it, and
// should receive the decision directly. A unit is a group or a single change. A sequence is the numbered changes that one device
// has made to one variable.

// Vet validates a unit. It refuses one that would decode to too much memory, has a variable that cannot be shared, or builds on
// changes that the cluster has lost.
func (o *friendRequest) Vet(p *friend.Opened) error {
	config := &o.holds.config
	for _, c := range p.Changes {
		if err := o.checkShareable(c.Variable); err != nil {
			return asFinal(err)
		}
		if err := checkOperationSize(config.Kinds[c.Variable.Kind()], c.Op, meter.For(config.MaxMessage)); err != nil {
			return friend.Refusal{Why: err}
		}
	}

	// Past has the history markers (history_markers.go), which identify the cluster's states that the author had seen. Units with
	// the same markers need only one check.
	if bytes.Equal(p.Past, o.acceptedMarkers) {
		return nil
	}

	markers, err := device.DecodePast(p.Past)
	if err != nil {
		return friend.Refusal{Why: err}
	}

	markers.Cluster = o.config.Cluster
	switch result, err := o.holds.checkMarkers(o.ctx, &markers); {
	case err != nil:
		return err
	case result > device.Same: // the dots that the unit removes may now belong to other elements
		return friend.Refusal{Why: errors.New("its author has seen changes that the cluster has lost")}
	}

	o.acceptedMarkers = p.Past
	return nil
}

// Renamed replaces the dots that an operation refers to by those that renaming gives for them. It returns the operation unchanged
// if the variable's lattice has no method Renamed.
func (o *friendRequest) Renamed(id wire.ID, op []byte, renaming crdt.Renaming) ([]byte, error) {
	type renamer interface {
		Renamed(op []byte, renaming crdt.Renaming) ([]byte, error)
	}

	if l, ok := o.holds.config.Kinds[id.Kind()].Variable().Lattice.(renamer); ok {
		return l.Renamed(op, renaming)
	}

	return op, nil
}

// stoppedSequences records the sequences of which a relayed push accepts no more changes, each with the reason.
type stoppedSequences map[commit.Sequence]error

// stop stops the sequences of the given changes. A sequence that is already stopped keeps its reason.
func (s stoppedSequences) stop(changes []commit.Change, reason error) stoppedSequences {
	for _, c := range changes {
		s[c.Sequence()] = cmp.Or(s[c.Sequence()], reason)
	}
	return s
}

// withoutRefusals removes each refused change, together with the rest of its group and of its sequence.
func (s stoppedSequences) withoutRefusals(changes []commit.Change) (rest []commit.Change) {
	for unit := range commit.Units(changes) {
		if i := slices.IndexFunc(unit, func(c commit.Change) bool { return c.Refusal != 0 || s[c.Sequence()] != nil }); i >= 0 {
			s.stop(unit, errAuthorOnly)
		} else {
			rest = append(rest, unit...)
		}
	}

	return rest
}

// These errors are generic, because a relay must not learn a hook's decision on another principal.
var (
	errAuthorOnly      = friend.Refusal{Why: errors.New("only its author can push this change, and the silos may still refuse it")}
	errAuthorPostponed = errors.New("the silos cannot accept this author's changes right now")
)

// Apply performs the push that the author's device would perform, with the author's permissions, claims and quotas.
func (o *friendRequest) Apply(author string, changes []commit.Change) (stopped map[commit.Sequence]error, err error) {
	relay := o.node
	stoppedSeqs := stoppedSequences{}
	g := &Guest{Principal: author, Session: relay.Session, Authorize: relay.Authorize, rechecked: relay.rechecked}
	if relay.sessionQuota != nil {
		relay.sessionQuota.chargeAndWait(o.ctx, sessionWork) // not charged to the author: a relay can repeat a denied unit at will
		var overQuota *wire.OverQuota
		g.sessionQuota, overQuota = relay.sessionQuota.quotas.openUnthrottled(author)
		if overQuota != nil {
			return stoppedSeqs.stop(changes, errAuthorPostponed), nil
		}
		defer g.sessionQuota.close()
	}

	claims, err := o.claimsOfAuthor(author)
	if err != nil {
		o.config.Logger.Debug("a change that a friend pushed waits for its author", "error", err)
		return stoppedSeqs.stop(changes, errAuthorPostponed), nil
	}

	g.claims.Store(claims)
	defer func() {
		if p := recover(); p != nil { // otherwise a friend could make all requests of the relay fail
			o.config.Logger.Error("a hook or a type panicked on a change that a friend pushed", "author", author, "panic", fmt.Sprint(p))
			stopped = stoppedSeqs.stop(changes, errAuthorOnly)
			err = nil
		}
	}()

	// The field Shared tells the ledger that other devices may have built on these changes. The field Open stays zero: only the
	// author knows which receipts (the ledger's records of its processed changes) it no longer needs.
	push := commit.HandIn{Device: changes[0].Opening.Device, Shared: true, Changes: slices.Clone(changes)}

	// This deviceSession stands for the author, and holds nothing. With stoppedSequences set, deviceSession.append leaves
	// refused changes out of the entry, and records their sequences in stoppedSeqs.
	authorSession := &deviceSession{holds: o.holds, node: g, stoppedSequences: stoppedSeqs}
	propose := authorSession.propose
	if push.HasGroup() {
		propose = authorSession.proposeInOrder
	}

	result, err := propose(o.ctx, push)
	if err != nil {
		return nil, err
	}

	for _, a := range result.Sequences {
		relay.written.add(a.Variable)
		if a.Stop == commit.CauseLater {
			stoppedSeqs[a.Sequence] = cmp.Or(stoppedSeqs[a.Sequence], errAuthorPostponed)
		} else if a.Stop != 0 {
			stoppedSeqs[a.Sequence] = errAuthorOnly
		}
	}

	return stoppedSeqs, o.config.Applied(o.ctx, result.Pos)
}
