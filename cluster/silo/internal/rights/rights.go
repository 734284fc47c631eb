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
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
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

// The rights to bounded counters that a store had go to a successor when the store is gone. Ledger 0 names one, for good.
//
// A silo that is cut off goes on taking, and does not learn that it was removed. Nothing that others see at its address proves
// that it has ended. So its rights are held back, unless its last incarnation has handed its writes over, an administrator
// says that it does not run, or it is of the cluster before a restore. While one store is held back, all are: it may have
// borrowed from the others unseen.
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
	LedgerLog  *consensus.Group // the log of ledger 0
	Ledger     *commit.Ledger   // ledger 0
	Eras       *eras.Eras
	Leaders    *ledgers.Leaders
	Blocks     *blocks.Coordinator
}

// Rights is what an incarnation knows of stores that go.
type Rights struct {
	Config

	notedHandover, notedStranded atomic.Bool // the ledger has that outcome of this incarnation's handover

	mu      sync.Mutex
	settled map[string]bool         // of stores that the ledger has not let go yet; false while RecordDeparture runs
	missed  map[crdt.Actor]struct{} // the stores whose held-back rights a write here has lacked
}

// New returns the Rights of an incarnation. It starts nothing.
func New(c Config) *Rights {
	return &Rights{Config: c, settled: map[string]bool{}, missed: map[crdt.Actor]struct{}{}}
}

// ActorOf is the actor of a store, apart from the ledger's.
func ActorOf(id view.SiloID) crdt.Actor { return crdt.Actor(xxh3.HashString(string(id))) | StoreActors }

// StoreActors is the bit that the actors of stores have.
const StoreActors crdt.Actor = 1 << 63

// record is what ledger 0 keeps about the rights of one store.
type record struct {
	// Rested is an incarnation that takes nothing any more, and has brought all that it took to other replicas.
	Rested uint64 `json:"rested,omitempty"`
	// Stranded is an incarnation whose handover has failed: see stranded.go. Release 0.5 ignores it.
	Stranded uint64 `json:"stranded,omitempty"`
	// Free says that the store is gone, and takes nothing any more. Hold names a store that is gone, and may
	// still take. Heir is the successor.
	Free bool       `json:"free,omitempty"`
	Hold heldStore  `json:"hold,omitzero"`
	Heir crdt.Actor `json:"heir,omitempty"`
}

// heldStore names a store that was removed from a cluster, and may still run.
type heldStore struct {
	Cluster string `json:"cluster"`
	Store   string `json:"store"` // its id, or its actor if nobody remembers that
	Addr    string `json:"addr"`
}

func (h heldStore) Error() string {
	return fmt.Sprintf("store %s was removed, but its silo at %s may still run and take. Make sure that it has stopped, then run siloctl return-rights %[1]s",
		h.Store, cmp.Or(h.Addr, "an unknown address"))
}

func recordKey(of crdt.Actor) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID("martinelli.rights", strconv.FormatUint(uint64(of), 16)), State: wire.PlaceState}
}

func decodeRecord(value []byte) (e record, err error) {
	if len(value) > 0 {
		err = json.Unmarshal(value, &e)
	}
	return e, err
}

// record reads a record from this silo's replica.
func (s *Rights) record(of crdt.Actor) (record, error) {
	_, value, _ := s.Ledger.Get(recordKey(of))
	return decodeRecord(value)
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

// held says why the rights of a store that is no member must not return. It is nil if they may. They may if the record says
// Free, or if the store's last incarnation has rested. If the membership has forgotten the store, the record's Hold decides:
// a store that this cluster has removed is held back. In a restored cluster any other is of the backup, and is free.
func (s *Rights) held(of crdt.Actor) error {
	e, err := s.record(of)
	if err != nil || e.Free {
		return err
	}

	if m, member := s.memberOf(of); member {
		if e.Rested == m.Incarnation {
			return nil
		}
		return heldStore{Store: string(m.ID), Addr: m.Addr}
	}

	switch {
	case e.Hold.Cluster == s.Self.Store.Cluster():
		return e.Hold
	case s.Eras.History().Founding().From != "": // it is of the backup
		return nil
	}

	return heldStore{Store: strconv.FormatUint(uint64(of), 10)} // an earlier release has removed it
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
		e, _ := s.record(a)
		m, member := s.memberOf(a)
		joins := member && m.Alive() && a != of // the ledger is yet to hear of it
		return e.Free || joins
	})

	slices.Sort(all)
	value, _ = json.Marshal(slices.Compact(all)) // numbers
	_, err = s.Blocks.Write(ctx, []commit.Read{{Key: heldKey, Version: version}}, []commit.Write{{Key: heldKey, Value: value}})

	return err
}

// anyHeld returns the error of held for a store, or for any other that is gone. It notes the store that is held back, for
// Examine.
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

// changeRecord changes a record, and returns it.
func (s *Rights) changeRecord(ctx context.Context, of crdt.Actor, change func(*record)) (record, error) {
	key := recordKey(of)
	version, value, err := s.Blocks.Load(ctx, key)
	if err != nil {
		return record{}, err
	}

	e, err := decodeRecord(value)
	if err != nil {
		return record{}, err
	}

	change(&e)
	value, _ = json.Marshal(e) // numbers and texts

	// It is written even if nothing has changed: what was loaded may be old.
	_, err = s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
	return e, err
}

// hasBoundedCounter says whether the build has a bounded counter.
func (s *Rights) hasBoundedCounter() bool {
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

// SuccessorOf returns who gets the rights of an actor. It is zero unless that is a store which is gone. The first silo to
// ask becomes the successor.
func (s *Rights) SuccessorOf(ctx context.Context, of crdt.Actor) (crdt.Actor, error) {
	if of&StoreActors == 0 || s.keepsVariables(of) {
		return 0, nil
	}

	// The store may have joined a moment ago, or have run again since it rested.
	if err := cmp.Or(s.Leaders.CatchUp(ctx), s.Leaders.CatchUpWithMembers(ctx)); err != nil {
		return 0, fmt.Errorf("returning them requires a majority of the silos: %w", err)
	}

	// A store that the ledger does not list cannot become a successor.
	if s.keepsVariables(of) || !s.keepsVariables(ActorOf(s.Self.ID)) {
		return 0, nil
	}
	if err := s.anyHeld(of); err != nil {
		return 0, err
	}

	e, err := s.record(of)

	// The write commits only if the record is unchanged, and keeps an earlier Heir. So all silos get the same successor.
	for err == nil && e.Heir == 0 {
		e, err = s.changeRecord(ctx, of, func(e *record) { e.Free, e.Heir = true, cmp.Or(e.Heir, ActorOf(s.Self.ID)) })
		if errors.Is(err, blocks.ErrStale) { // another write has asked at the same time, and may have named the successor
			err = s.Leaders.CatchUp(ctx)
			if err == nil {
				e, err = s.record(of)
			}
		}
	}

	if err != nil {
		return 0, fmt.Errorf("naming their successor: %w", err)
	}

	return e.Heir, nil
}

// Examine tells of rights that are held back, once a write here has lacked them, and of stranded stores.
func (s *Rights) Examine(f *wire.Findings) {
	s.examineStranded(f)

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

// notePause is the time between two attempts of noteOwn.
const notePause = 100 * time.Millisecond

// NoteHandedOver notes that this incarnation has handed its writes over, and retries until ctx ends. If that fails, it counts
// as crashed: its rights wait for an administrator, and levels and backups need its store until that is removed.
func (s *Rights) NoteHandedOver(ctx context.Context) error {
	return s.noteOwn(ctx, &s.notedHandover, func(e *record) { e.Rested = s.Self.Incarnation })
}

// HasNotedHandover reports whether NoteHandedOver has written its record.
func (s *Rights) HasNotedHandover() bool { return s.notedHandover.Load() }

// noteOwn changes this store's record unless noted is set, and then sets that. It retries while another silo is active.
func (s *Rights) noteOwn(ctx context.Context, noted *atomic.Bool, change func(*record)) error {
	for !noted.Load() && s.Membership.SomebodyElse() {
		_, err := s.changeRecord(ctx, ActorOf(s.Self.ID), change)
		noted.Store(err == nil)
		if err == nil || !backoff.Sleep(ctx, notePause) {
			return err
		}
	}

	return nil
}

// HasHandedOver says whether a member is dead, and its last incarnation has handed its writes over.
func (s *Rights) HasHandedOver(m view.Member) bool { return HasHandedOver(s.Ledger, m) }

// HasHandedOver is [Rights.HasHandedOver] by a replica of ledger 0.
func HasHandedOver(ledger *commit.Ledger, m view.Member) bool {
	if m.Alive() {
		return false
	}

	_, value, _ := ledger.Get(recordKey(ActorOf(m.ID)))
	e, err := decodeRecord(value)
	return err == nil && e.Rested == m.Incarnation
}

// Departed returns the stores that are no members any more, and that ledger 0 may let go now. Its leader asks periodically.
// With bounded counters, a store is returned only after RecordDeparture, which Departed starts.
func (s *Rights) Departed() (stores []string) {
	members, _ := s.LedgerLog.Members()
	gone := slices.DeleteFunc(s.Ledger.Silos(), func(store string) bool {
		_, member := members.Find(store)
		return member
	})
	if len(gone) > 0 && s.Eras.Begun() && !s.hasBoundedCounter() {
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
			s.Life.Go(func() { s.RecordDeparture(view.SiloID(store)) })
		}
	}

	return stores
}

// departureTime bounds one try of RecordDeparture.
const departureTime = 30 * time.Second

// RecordDeparture records whether a store that has gone may still take. Only the membership knows the store's last
// incarnation, and will forget it. So the record gets Free now if that incarnation has rested. Hold and the list at heldKey
// keep the store's name. Departed returns the store only after that has succeeded.
func (s *Rights) RecordDeparture(store view.SiloID) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), departureTime)
	defer cancel()

	err := s.Eras.Begin(ctx, s.LedgerLog)
	if err == nil && s.hasBoundedCounter() {
		err = s.Leaders.CatchUpWithMembers(ctx)
	}

	if err == nil && s.hasBoundedCounter() {
		last, known := s.Self.Views.Current().Member(store)
		_, err = s.changeRecord(ctx, ActorOf(store), func(e *record) {
			e.Free, e.Hold = e.Free || known && e.Rested == last.Incarnation, heldStore{s.Self.Store.Cluster(), string(store), last.Addr}
		})
	}

	if err == nil && s.hasBoundedCounter() {
		err = s.listHeld(ctx, ActorOf(store))
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.settled[string(store)] = true
	if err != nil {
		delete(s.settled, string(store)) // the next look begins again
	}
}

// Return frees the rights of a removed store, on an administrator's word that its silo does not run.
func (s *Rights) Return(ctx context.Context, from actor.Peer, store view.SiloID) *link.AdminReply {
	if !s.Membership.IsServing() {
		return access.Refused(link.AdminLater, "silo %s is joining its cluster", s.Self.Addr)
	}
	if err := s.Leaders.CatchUp(ctx); err != nil {
		return access.Refused(link.AdminLater, "%v", err)
	}

	of := ActorOf(store)

	// The ledger may list a store that never became a member. It lets the store go only after RecordDeparture.
	listed := s.keepsVariables(of)

	// A store whose id nobody remembers is named by the number of its actor: see held.
	if n, err := strconv.ParseUint(string(store), 10, 64); err == nil && crdt.Actor(n)&StoreActors != 0 {
		of = crdt.Actor(n)
	} else if e, _ := s.record(of); e == (record{}) && !listed {
		if _, known := s.Self.Views.Current().Member(store); !known {
			return access.Refused(link.AdminUnknown, "no rights of a store %s are held back: name it by the id that siloctl status shows", store)
		}
	}

	if s.keepsVariables(of) {
		if members, _ := s.LedgerLog.Members(); !slices.ContainsFunc(members.List, func(m consensus.Member) bool { return ActorOf(view.SiloID(m.ID)) == of }) {
			return access.Refused(link.AdminLater, "store %s is being removed", store)
		}
		return access.Refused(link.AdminLiving, "store %s still belongs to the cluster: remove it first", store)
	}

	if _, err := s.changeRecord(ctx, of, func(e *record) { e.Free = true }); err != nil {
		return access.Refused(link.AdminLater, "%v", err)
	}

	s.Self.Log.Info("an administrator has the rights of a store returned", "store", string(store), "from", from.Addr, "principal", from.Principal)
	return &link.AdminReply{Status: link.AdminOK}
}
