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

// This file decides on which silo an operator instance runs: on the first silo that has its code. The owner of its slot comes first,
// followed by the other members in an order derived from the instance's name. The membership does not record which silo has which
// code. A reader therefore asks one silo after another, and remembers which have refused, because an incarnation of a silo never
// changes its build. As a result, all readers of one build use the same instance, different builds share the instances whose code
// is equal, and a cluster with a single build has no overhead.

// NodeKind is the kind of the ids by which operators are placed; all silos host it.
const NodeKind = "dataflow.node"

func placementID(node string) wire.ID { return wire.NewID(NodeKind, node) }

// target is an instance of one build.
type target struct {
	name  string // the name of an instance (instanceID.name)
	build wire.Build
}

// role is the reason why a request is sent to this silo. Readers of older releases send none: they ask only the
// owner of the slot.
type role uint64

const (
	asOwner      role = iota + 1 // the silo owns the slot
	asSubstitute                 // the silos that rank before it lack the code
)

// location is the silo from which a target is requested, and the role in which that silo is addressed.
type location struct {
	view.Member
	target // with the name that the instance has there
	role   role
}

// same reports whether s and o are the same instance on the same incarnation of a silo.
func (s location) same(o location) bool { return s.Run == o.Run && s.name == o.name }

// address returns a copy of m that is addressed to the instance at s.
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

func (t target) refusalKeyAt(run view.Run) refusalKey {
	return refusalKey{run, xxh3.HashString128(t.name), t.build}
}

// maxBuildRefusals bounds buildRefusals, because remote readers can ask for any target. A refusal that is forgotten only costs
// another request.
const maxBuildRefusals = 1 << 17

func (br *buildRefusals) lacks(m *view.Member, t target) bool {
	br.mu.Lock()
	defer br.mu.Unlock()
	return br.all[t.refusalKeyAt(m.Run)]
}

// errOtherBuild means that the build of the silo that was asked lacks the instance. The next silo can be asked immediately.
var errOtherBuild = errors.New("the silo has another build")

// recordAnswer records a silo's answer if it shows that the silo's build lacks the target, and returns errOtherBuild in that
// case.
func (br *buildRefusals) recordAnswer(dest location, answer *message) error {
	if answer.Type != answerRefused || answer.Failure != nil || answer.Denied || !answer.Lacks {
		return nil
	}

	br.mu.Lock()
	defer br.mu.Unlock()

	if br.all == nil || len(br.all) >= maxBuildRefusals {
		br.all = map[refusalKey]bool{}
	}

	br.all[dest.refusalKeyAt(dest.Run)] = true
	return errOtherBuild
}

// prune forgets the refusals of the incarnations that have ended.
func (br *buildRefusals) prune(t *view.Table) {
	br.mu.Lock()
	defer br.mu.Unlock()

	maps.DeleteFunc(br.all, func(k refusalKey, _ bool) bool {
		_, alive := t.Has(k.run)
		return !alive
	})
}

var errNoOwner = errors.New("no silo is up, as far as this node knows the membership")

// owner returns the silo that holds the slot of an instance.
func (p *messenger) owner(name string) (view.Member, error) {
	if v := p.views.Current(); v != nil {
		if silo, ok := v.Owner(placementID(name)); ok {
			return silo, nil
		}
	}

	return view.Member{}, errNoOwner
}

// locate returns the location of a target that is not local. It returns a *wire.BuildError if all silos have refused the target.
func (p *messenger) locate(t target) (location, error) {
	owner, err := p.owner(t.name)
	if err != nil {
		return location{}, err
	}
	if !p.buildRefusals.lacks(&owner, t) {
		return location{owner, t, asOwner}, nil
	}

	for _, m := range ranked(p.views.Current(), xxh3.HashString(t.name)) {
		if !p.buildRefusals.lacks(m, t) {
			return location{*m, t, asSubstitute}, nil
		}
	}

	return location{}, &wire.BuildError{View: parseInstanceID(t.name).node}
}

// locateLocal returns the silo that should run a local instance for this silo or client. A silo chooses itself. A client chooses
// an active silo, pseudo-randomly from seed.
func (p *messenger) locateLocal(t target, seed uint64) (location, error) {
	for _, m := range ranked(p.views.Current(), seed) {
		if m.ID == p.self || p.self == "" && m.State == view.Active && !p.buildRefusals.lacks(m, t) {
			return location{*m, t, asSubstitute}, nil
		}
	}

	if v := p.views.Current(); v != nil {
		if m, ok := v.Member(p.self); ok { // the membership lists this silo as dead
			return location{m, t, asSubstitute}, nil
		}
	}

	return location{}, errNoOwner
}

// ranked returns the live members in an order derived from seed, with the active members first. v may be nil.
func ranked(v *view.Table, seed uint64) (members []*view.Member) {
	for i := 0; v != nil && i < len(v.Members); i++ {
		if v.Members[i].Alive() {
			members = append(members, &v.Members[i])
		}
	}

	rank := func(m *view.Member) uint64 {
		r := xxh3.HashStringSeed(string(m.ID), seed) >> 1
		if m.State != view.Active {
			r |= 1 << 63
		}
		return r
	}

	slices.SortFunc(members, func(a, b *view.Member) int { return cmp.Compare(rank(a), rank(b)) })
	return members
}

// target returns the target for the name of an instance, in the build of this silo or client.
func (f *Follower) target(name string) target {
	node := parseInstanceID(name).node
	b := f.builds[node]
	if f.messenger.self != "" && f.kinds[node].Variable() != nil {
		// A silo is requesting a source. A source encodes the elements with the types of its own silo, and its Fingerprint does
		// not cover those types. A silo whose build has a Code therefore accepts only a source with that Code. A silo whose build
		// has no Code requests noCode, which only a source without a Code serves.
		b = wire.Build{Fingerprint: cmp.Or(b.Code, b.Fingerprint), Code: cmp.Or(b.Code, noCode)}
	}

	return target{name, b}
}

// noCode is the placeholder for the Code hash (see wire.Build) of a source whose generated code has none.
const noCode = 1

// serves reports whether this silo's build has a target. fromSilo is true if the request comes from a silo. Silos may request the
// parts of a family that their builds split differently.
func (h *Host) serves(t target, fromSilo bool) bool {
	own, ok := h.builds[parseInstanceID(t.name).node]
	if t.build.Code == noCode {
		ok = ok && own.Code == 0
	}
	return ok && h.plan.has(t.name, fromSilo) && own.Serves(t.build)
}

// placedHere returns the role in which this silo should run an instance of its own build. It returns 0 if, as far as this silo
// knows, the instance belongs elsewhere.
func (h *Host) placedHere(name string) role {
	if dest, err := h.messenger.locate(h.target(name)); err == nil && dest.ID == h.config.Self {
		return dest.role
	}
	return 0
}

func (h *Host) onDemand(node string) bool { return h.config.OnDemand != nil && h.config.OnDemand(node) }

// probePaginated sends a query to the silo of each paginated node (flow.OrderBy), to learn whether that silo's build has the node.
// It runs until the host stops. Such nodes start without a reader, so nothing else would discover that this silo has to act as a
// substitute.
func (h *Host) probePaginated() {
	found := map[string]view.Run{}
	for backoff.Sleep(h.lifetime, h.timing.heartbeat) {
		h.config.Views.Lull.Await(h.lifetime.Done()) // blocks while a test skips idle time
		for _, node := range h.plan.paginated {
			dest, err := h.messenger.locate(h.target(node))
			if err != nil || dest.ID == h.config.Self || found[node] == dest.Run || h.onDemand(node) {
				continue
			}

			ctx, cancel := context.WithTimeout(h.lifetime, h.timing.inactivityTimeout)
			answer, err := h.messenger.call(ctx, dest, message{Type: requestQuery, Part: 1})
			cancel()

			if err == nil && (answer.Type == answerQuery || answer.Failure != nil) {
				found[node] = dest.Run
			}
		}
	}
}
