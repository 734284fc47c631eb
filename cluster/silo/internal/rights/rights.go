// Package rights returns the rights to bounded counters that a store had when it went.
package rights

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/eras"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// The rights to bounded counters that a store had go to an heir when the store is gone. Ledger 0 names one heir, for good.
//
// A silo that is cut off goes on taking, and does not learn that it was removed. Nothing that others see at its address proves
// that it has ended. So its rights are held back, unless its last run has handed its writes over, an operator says that it does
// not run, or it is of the cluster before a restore. While one store is held, all are: it may have borrowed from them unseen.
//
// A replica that lacks rights writes a transfer in the name of the store that is gone: all that this store had left goes to
// the silo that ledger 0 names. Transfers join by their maximum, so the transfer counts once. Ledger 0 also lists the
// stores that are held back, because the membership forgets them.

// Config is what [Rights] depends on.
type Config struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Kinds      map[string]wire.Kind
	Membership *membership.Membership
	Group      *consensus.Group // the log of ledger 0
	Ledger     *commit.Ledger   // ledger 0
	Eras       *eras.Eras
	Leaders    *ledgers.Leaders
	Blocks     *blocks.Coordinator
}

// Rights is what a run knows of stores that go.
type Rights struct {
	Config

	mu      sync.Mutex
	settled map[string]bool // of stores that the ledger has not let go yet; false while that is under way
	missed  map[crdt.Actor]struct{}
}

// New returns the Rights of a run. It starts nothing.
func New(c Config) *Rights {
	return &Rights{Config: c, settled: map[string]bool{}, missed: map[crdt.Actor]struct{}{}}
}

// ActorOf is the actor of a store, apart from the ledger's.
func ActorOf(id view.SiloID) crdt.Actor { return crdt.Actor(xxh3.HashString(string(id))) | StoreActors }

// StoreActors is the bit that the actors of stores have.
const StoreActors crdt.Actor = 1 << 63

// estate is the ledger's record of the rights of a store.
type estate struct {
	// Rested is the incarnation of a run that takes nothing any more, and has brought all that it took to other replicas.
	Rested uint64 `json:"rested,omitempty"`
	// Free says that the store is gone, and takes nothing any more. Hold names one that is gone, and may.
	Free bool       `json:"free,omitempty"`
	Hold hold       `json:"hold,omitzero"`
	Heir crdt.Actor `json:"heir,omitempty"`
}

// hold names a store that was removed from a cluster, and may still run.
type hold struct {
	Cluster string `json:"cluster"`
	Store   string `json:"store"` // its id, or its actor if nobody remembers that
	Addr    string `json:"addr"`
}

func (h hold) Error() string {
	return fmt.Sprintf("store %s was removed, but its silo at %s may still run and take. Make sure that it has stopped, then run siloctl return-rights %[1]s",
		h.Store, cmp.Or(h.Addr, "an unknown address"))
}

func estateKey(of crdt.Actor) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID("martinelli.rights", strconv.FormatUint(uint64(of), 16)), State: wire.PlaceState}
}

func decodeEstate(value []byte) (e estate, err error) {
	if len(value) > 0 {
		err = json.Unmarshal(value, &e)
	}
	return e, err
}

// estate reads a record from this silo's replica.
func (s *Rights) estate(of crdt.Actor) (estate, error) {
	_, value, _ := s.Ledger.Get(estateKey(of))
	return decodeEstate(value)
}

// memberOf returns what the membership remembers of a store.
func (s *Rights) memberOf(a crdt.Actor) (view.Member, bool) {
	for _, m := range s.Self.Views.Current().Members {
		if ActorOf(m.ID) == a {
			return m, true
		}
	}
	return view.Member{}, false
}

// held says why the rights of a store that is no member must not return. It is nil if they may.
func (s *Rights) held(of crdt.Actor) error {
	e, err := s.estate(of)
	if err != nil || e.Free {
		return err
	}
	if m, member := s.memberOf(of); member {
		if e.Rested == m.Incarnation {
			return nil
		}
		return hold{Store: string(m.ID), Addr: m.Addr}
	}
	switch {
	case e.Hold.Cluster == s.Self.Store.Cluster():
		return e.Hold
	case s.Eras.History().Founding().From != "": // it is of the backup
		return nil
	}
	return hold{Store: strconv.FormatUint(uint64(of), 10)} // an earlier release has removed it
}

// heldKey is where the ledger lists the stores that were held back when they went. The membership forgets them.
var heldKey = commit.StateKey{Grain: wire.NewID("martinelli.rights", "held"), State: wire.PlaceState}

// gone returns the stores of the list at heldKey, and those that the membership remembers as gone.
func (s *Rights) gone(list []byte) (all []crdt.Actor, err error) {
	if len(list) > 0 {
		err = json.Unmarshal(list, &all)
	}
	stores := s.Ledger.Silos()
	for _, m := range s.Self.Views.Current().Members {
		if !slices.Contains(stores, string(m.ID)) {
			all = append(all, ActorOf(m.ID))
		}
	}
	return all, err
}

// listHeld adds a store to the list at heldKey, with those that an earlier release has removed. It drops those that are free.
func (s *Rights) listHeld(ctx context.Context, of crdt.Actor) error {
	version, value, err := s.Blocks.Load(ctx, heldKey)
	if err != nil {
		return err
	}
	all, err := s.gone(value)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(append(all, of), func(a crdt.Actor) bool {
		e, _ := s.estate(a)
		m, member := s.memberOf(a)
		joins := member && m.Alive() && a != of // the ledger is yet to hear of it
		return e.Free || joins
	})
	slices.Sort(all)
	value, _ = json.Marshal(slices.Compact(all)) // numbers
	_, err = s.Blocks.Write(ctx, []commit.Read{{Key: heldKey, Version: version}}, []commit.Write{{Key: heldKey, Value: value}})
	return err
}

// anyHeld is held for a store, and for all others that are gone.
func (s *Rights) anyHeld(of crdt.Actor) error {
	_, list, _ := s.Ledger.Get(heldKey)
	gone, err := s.gone(list)
	if err != nil {
		return err
	}
	for _, one := range append([]crdt.Actor{of}, slices.DeleteFunc(gone, s.keepsVariables)...) {
		if err := s.held(one); err != nil {
			s.mu.Lock()
			s.missed[one] = struct{}{}
			s.mu.Unlock()
			return err
		}
	}
	return nil
}

// changeEstate changes a record, and returns it.
func (s *Rights) changeEstate(ctx context.Context, of crdt.Actor, change func(*estate)) (estate, error) {
	key := estateKey(of)
	version, value, err := s.Blocks.Load(ctx, key)
	if err != nil {
		return estate{}, err
	}
	e, err := decodeEstate(value)
	if err != nil {
		return estate{}, err
	}
	change(&e)
	value, _ = json.Marshal(e) // numbers and texts
	// It is written even if nothing has changed: what was loaded may be old.
	_, err = s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
	return e, err
}

// lends says whether the build has a bounded counter.
func (s *Rights) lends() bool {
	for _, k := range s.Kinds {
		if v := k.Variable(); v != nil {
			if _, ok := v.Lattice.(wire.LendingLattice); ok {
				return true
			}
		}
	}
	return false
}

// keepsVariables says whether an actor is that of a store of the cluster, as far as this silo knows.
func (s *Rights) keepsVariables(a crdt.Actor) bool {
	return slices.ContainsFunc(s.Ledger.Silos(), func(store string) bool { return ActorOf(view.SiloID(store)) == a })
}

// HeirOf returns who gets the rights of an actor. It is zero unless that is a store which is gone. The first silo to ask is the heir.
func (s *Rights) HeirOf(ctx context.Context, of crdt.Actor) (crdt.Actor, error) {
	if of&StoreActors == 0 || s.keepsVariables(of) {
		return 0, nil
	}
	// The store may have joined a moment ago, or have run again since it rested.
	if err := cmp.Or(s.Leaders.CatchUp(ctx), s.Leaders.CatchUpWithMembers(ctx)); err != nil {
		return 0, fmt.Errorf("returning them requires a majority of the silos: %w", err)
	}
	if s.keepsVariables(of) || !s.keepsVariables(ActorOf(s.Self.ID)) {
		return 0, nil
	}
	if err := s.anyHeld(of); err != nil {
		return 0, err
	}
	e, err := s.estate(of)
	for err == nil && e.Heir == 0 {
		e, err = s.changeEstate(ctx, of, func(e *estate) { e.Free, e.Heir = true, cmp.Or(e.Heir, ActorOf(s.Self.ID)) })
		if errors.Is(err, blocks.ErrStale) { // another write has asked at the same time, and may have named the heir
			if err = s.Leaders.CatchUp(ctx); err == nil {
				e, err = s.estate(of)
			}
		}
	}
	if err != nil {
		return 0, fmt.Errorf("naming their heir: %w", err)
	}
	return e.Heir, nil
}

// Examine tells of rights that are held back, once a write here has lacked them.
func (s *Rights) Examine(f *wire.Findings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for of := range s.missed {
		why := s.held(of)
		if why == nil || s.keepsVariables(of) {
			delete(s.missed, of)
			continue
		}
		f.Trouble(wire.Trouble{
			Area: wire.AreaSilo, Name: "rights", What: "rights to bounded counters are held back, because the silo of a removed store may still run", Count: 1,
			Next: "Make sure that the silo has stopped, then run siloctl return-rights with the store's id", Cause: why.Error(),
		})
	}
}

// restTime is how long a run that ends tries to say that it takes nothing any more.
const restTime = time.Second

// Rest notes that this run has handed its writes over. If that fails, its rights wait for an operator.
func (s *Rights) Rest(ctx context.Context) {
	if !s.lends() || !s.Membership.SomebodyElse() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, restTime)
	defer cancel()
	_, _ = s.changeEstate(ctx, ActorOf(s.Self.ID), func(e *estate) { e.Rested = s.Self.Incarnation })
}

// Departed returns the stores that are no members any more, and that the ledger may let go now. Its leader asks, again and again.
func (s *Rights) Departed() (stores []string) {
	members, _ := s.Group.Members()
	gone := slices.DeleteFunc(s.Ledger.Silos(), func(store string) bool { _, member := members.Find(store); return member })
	if len(gone) > 0 && s.Eras.Begun() && !s.lends() {
		return gone
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.settled, func(store string, _ bool) bool { return !slices.Contains(gone, store) })
	for _, store := range gone {
		settled, known := s.settled[store]
		if settled {
			stores = append(stores, store)
		} else if !known {
			s.settled[store] = false
			s.Life.Go(func() { s.SeeOff(view.SiloID(store)) })
		}
	}
	return stores
}

// seeOffTime bounds one try of SeeOff.
const seeOffTime = 30 * time.Second

// SeeOff records whether a store that has gone may still take. The membership will forget it.
func (s *Rights) SeeOff(store view.SiloID) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), seeOffTime)
	defer cancel()
	err := s.Eras.Begin(ctx, s.Group)
	if err == nil && s.lends() {
		err = s.Leaders.CatchUpWithMembers(ctx)
	}
	if err == nil && s.lends() {
		last, known := s.Self.Views.Current().Member(store)
		_, err = s.changeEstate(ctx, ActorOf(store), func(e *estate) {
			e.Free, e.Hold = e.Free || known && e.Rested == last.Incarnation, hold{s.Self.Store.Cluster(), string(store), last.Addr}
		})
	}
	if err == nil && s.lends() {
		err = s.listHeld(ctx, ActorOf(store))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settled[string(store)] = true; err != nil {
		delete(s.settled, string(store)) // the next look begins again
	}
}

// Return is an operator's word that a removed store does not run.
func (s *Rights) Return(ctx context.Context, from actor.Peer, store view.SiloID) *link.AdminReply {
	if !s.Membership.IsServing() {
		return access.Refused(link.AdminLater, "silo %s is joining its cluster", s.Self.Addr)
	}
	if err := s.Leaders.CatchUp(ctx); err != nil {
		return access.Refused(link.AdminLater, "%v", err)
	}
	of := ActorOf(store)
	if n, err := strconv.ParseUint(string(store), 10, 64); err == nil && crdt.Actor(n)&StoreActors != 0 {
		of = crdt.Actor(n)
	} else if e, _ := s.estate(of); e == (estate{}) {
		if _, known := s.Self.Views.Current().Member(store); !known {
			return access.Refused(link.AdminUnknown, "no rights of a store %s are held back: name it by the id that siloctl status shows", store)
		}
	}
	if s.keepsVariables(of) {
		if members, _ := s.Group.Members(); !slices.ContainsFunc(members.List, func(m consensus.Member) bool { return ActorOf(view.SiloID(m.ID)) == of }) {
			return access.Refused(link.AdminLater, "store %s is being removed", store)
		}
		return access.Refused(link.AdminLiving, "store %s still belongs to the cluster: remove it first", store)
	}
	if _, err := s.changeEstate(ctx, of, func(e *estate) { e.Free = true }); err != nil {
		return access.Refused(link.AdminLater, "%v", err)
	}
	s.Self.Log.Info("an operator has the rights of a store returned", "store", string(store), "from", from.Addr, "principal", from.Principal)
	return &link.AdminReply{Status: link.AdminOK}
}
