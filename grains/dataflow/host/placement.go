package host

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides on which silo an instance runs: on the first that has its code. The owner of its slot comes first, and
// then the other members, in an order that the instance's name decides. The membership does not say which silo has which
// code. So a reader asks one after the other, and remembers which have refused: an incarnation of a silo never changes its
// build. All readers of one build therefore meet at one instance, builds share the instances in which they agree, and a
// cluster of one build pays nothing.

// NodeKind is the kind of the ids by which operators are placed; all silos host it.
const NodeKind = "dataflow.node"

func instanceID(node string) wire.ID { return wire.NewID(NodeKind, node) }

// target is an instance of one build.
type target struct {
	name  string // of a site
	build wire.Build
}

// role says why a request is sent to this silo. Readers of older releases send none: they know only the owner of the slot.
type role uint64

const (
	asOwner   role = iota + 1 // of the slot
	asStandIn                 // the silos before it lack the code
)

// location is the silo at which a target is asked for, and in which role.
type location struct {
	view.Member
	target // with the name that the instance has there
	role   role
}

// same says whether both are one instance on one incarnation of a silo.
func (s location) same(o location) bool { return s.Run == o.Run && s.name == o.name }

// address makes m a message for the instance at s.
func (s location) address(m message) *message {
	m.Node, m.Build, m.Role = s.name, s.build, s.role
	return &m
}

// buildRefusals remembers which incarnations of silos have refused which targets, because their builds lack the code.
type buildRefusals struct {
	mu  sync.Mutex
	all map[refusalKey]bool
}

// refusalKey is one target at one incarnation of a silo.
type refusalKey struct {
	run   view.Run
	name  xxh3.Uint128 // a hash, because remote readers choose the names and their length
	build wire.Build
}

func (t target) on(run view.Run) refusalKey {
	return refusalKey{run, xxh3.HashString128(t.name), t.build}
}

// maxBuildRefusals bounds buildRefusals, because remote readers can ask for any target. A refusal that is forgotten only costs
// another request.
const maxBuildRefusals = 1 << 17

func (vs *buildRefusals) lacks(m *view.Member, t target) bool {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return vs.all[t.on(m.Run)]
}

// errElsewhere: the silo that was asked does not run the instance. The next one can be asked at once.
var errElsewhere = errors.New("the silo has another build")

// learn notes what the answer of a silo says of its build, and returns errElsewhere if that rules the silo out.
func (vs *buildRefusals) learn(at location, answer *message) error {
	if answer.Type != answerRefused || answer.Failure != nil || answer.Denied || !answer.Lacks {
		return nil
	}

	vs.mu.Lock()
	defer vs.mu.Unlock()

	if vs.all == nil || len(vs.all) >= maxBuildRefusals {
		vs.all = map[refusalKey]bool{}
	}

	vs.all[at.on(at.Run)] = true
	return errElsewhere
}

// keep forgets the refusals of the incarnations that have ended.
func (vs *buildRefusals) keep(t *view.Table) {
	vs.mu.Lock()
	defer vs.mu.Unlock()

	maps.DeleteFunc(vs.all, func(k refusalKey, _ bool) bool {
		_, alive := t.Has(k.run)
		return !alive
	})
}

var errNoOwner = errors.New("no silo is up, as far as this node knows the membership")

// owner returns the silo that holds the slot of an instance.
func (p *peers) owner(name string) (view.Member, error) {
	if v := p.views.Current(); v != nil {
		if silo, ok := v.Owner(instanceID(name)); ok {
			return silo, nil
		}
	}

	return view.Member{}, errNoOwner
}

// locate returns where to ask for a target that is not local. The error is a *wire.BuildError if all silos have refused it.
func (p *peers) locate(t target) (location, error) {
	owner, err := p.owner(t.name)
	if err != nil {
		return location{}, err
	}
	if !p.buildRefusals.lacks(&owner, t) {
		return location{owner, t, asOwner}, nil
	}

	for _, m := range ranked(p.views.Current(), xxh3.HashString(t.name)) {
		if !p.buildRefusals.lacks(m, t) {
			return location{*m, t, asStandIn}, nil
		}
	}

	return location{}, &wire.BuildError{View: siteOf(t.name).node}
}

// nearby returns the silo that is to run a local instance for this node. A silo chooses itself. A client chooses an active
// silo by the number choice.
func (p *peers) nearby(t target, choice uint64) (location, error) {
	for _, m := range ranked(p.views.Current(), choice) {
		if m.ID == p.self || p.self == "" && m.State == view.Active && !p.buildRefusals.lacks(m, t) {
			return location{*m, t, asStandIn}, nil
		}
	}

	if v := p.views.Current(); v != nil {
		if m, ok := v.Member(p.self); ok { // the membership has this silo as dead
			return location{m, t, asStandIn}, nil
		}
	}

	return location{}, errNoOwner
}

// ranked returns the living members in the order that a seed gives them, the active ones first. v may be nil.
func ranked(v *view.Table, seed uint64) (all []*view.Member) {
	for i := 0; v != nil && i < len(v.Members); i++ {
		if v.Members[i].Alive() {
			all = append(all, &v.Members[i])
		}
	}

	rank := func(m *view.Member) uint64 {
		r := xxh3.HashStringSeed(string(m.ID), seed) >> 1
		if m.State != view.Active {
			r |= 1 << 63
		}
		return r
	}

	slices.SortFunc(all, func(a, b *view.Member) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// target returns the instance of a name in this node's build.
func (f *Follower) target(name string) target {
	node := siteOf(name).node
	b := f.builds[node]
	if f.peers.self != "" && f.kinds[node].Variable() != nil {
		// A silo asks for a source. A source encodes the elements as its silo knows them, and its Fingerprint does not cover
		// their type. So a silo whose build has a Code accepts only a source with that Code. One whose build has none asks
		// for noCode, which only a source without a Code serves.
		b = wire.Build{Fingerprint: cmp.Or(b.Code, b.Fingerprint), Code: cmp.Or(b.Code, noCode)}
	}

	return target{name, b}
}

// noCode stands for the code of a source that older generated code has bound.
const noCode = 1

// serves says whether this silo's build has a target. Silo says that a silo asks. Silos may ask for the parts of a family
// that their builds split otherwise.
func (h *Host) serves(t target, silo bool) bool {
	own, ok := h.builds[siteOf(t.name).node]
	if t.build.Code == noCode {
		ok = ok && own.Code == 0
	}
	return ok && h.plan.has(t.name, silo) && own.Serves(t.build)
}

// placedHere returns the role in which this silo is to run an instance of its own build. It returns 0 if, as far as this
// silo knows, the instance belongs elsewhere.
func (h *Host) placedHere(name string) role {
	if at, err := h.peers.locate(h.target(name)); err == nil && at.ID == h.config.Self {
		return at.role
	}
	return 0
}

func (h *Host) onDemand(node string) bool { return h.config.OnDemand != nil && h.config.OnDemand(node) }

// findOrdered sends a query to the silo of each node with pages, to learn whether that silo's build has the node. It runs
// until the host stops. Such nodes start without a reader, so nobody else would find out that this silo has to stand in.
func (h *Host) findOrdered() {
	found := map[string]view.Run{}
	for backoff.Sleep(h.life, h.timing.beat) {
		h.config.Views.Lull.Await(h.life.Done())
		for _, node := range h.plan.ordered {
			at, err := h.peers.locate(h.target(node))
			if err != nil || at.ID == h.config.Self || found[node] == at.Run || h.onDemand(node) {
				continue
			}

			ctx, cancel := context.WithTimeout(h.life, h.timing.silence)
			answer, err := h.peers.ask(ctx, at, message{Type: askQuery, Part: 1})
			cancel()

			if err == nil && (answer.Type == answerQuery || answer.Failure != nil) {
				found[node] = at.Run
			}
		}
	}
}
