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
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// When a store leaves the cluster, its rights to bounded counters go to a successor. A right is the share of a counter that one
// replica may spend without asking the others. Ledger 0 records the successor permanently.
//
// A partitioned silo keeps decrementing counters, and does not learn that it was removed. Nothing that other silos observe at its
// address proves that it has stopped. Its rights are therefore withheld, unless its last incarnation has handed its writes over,
// an administrator confirms that it is not running, or it belongs to the cluster from before a restore. While the rights of one
// store are withheld, so are those of all departed stores, because that store may have borrowed from the others unnoticed.
//
// A replica that lacks rights writes a transfer on behalf of the departed store: all remaining rights of that store go to the
// successor that ledger 0 names. Transfers are joined by taking their maximum, so the transfer counts only once. Ledger 0 also
// lists the stores whose rights are withheld, because the membership forgets them.

// Config holds the dependencies of [Rights].
type Config struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Kinds      map[string]wire.Kind
	Membership *membership.Membership
	LedgerLog  *consensus.Group // the log of ledger 0
	Ledger     *commit.Ledger   // ledger 0
	Eras       *epochs.Eras     // the history of ledger 0: its restores, and its epochs, of which each leader begins one
	Leaders    *ledgers.Leaders
	Blocks     *txnhost.Coordinator
}

// Rights tracks the rights of departed stores for one incarnation.
type Rights struct {
	Config

	handoverRecorded, failureRecorded atomic.Bool // whether the ledger has recorded that outcome of this incarnation's handover

	mu                sync.Mutex
	departureRecorded map[string]bool         // departed stores that the ledger has not released yet; false while RecordDeparture runs
	needed            map[crdt.Actor]struct{} // the stores whose withheld rights a write on this silo has needed
}

// New returns the Rights of an incarnation. It starts nothing.
func New(c Config) *Rights {
	return &Rights{Config: c, departureRecorded: map[string]bool{}, needed: map[crdt.Actor]struct{}{}}
}

// ActorOf returns the CRDT actor (the replica id) of a store. It never collides with the ledger's actor.
func ActorOf(id view.SiloID) crdt.Actor { return crdt.Actor(xxh3.HashString(string(id))) | StoreActors }

// StoreActors is the bit that is set in the actors of all stores.
const StoreActors crdt.Actor = 1 << 63

// record is what ledger 0 keeps about the rights of one store.
type record struct {
	// Rested is an incarnation that has handed over: it no longer decrements counters, and has replicated all its decrements to
	// other replicas.
	Rested uint64 `json:"rested,omitempty"`
	// Stranded is an incarnation whose handover has failed: see failed_handovers.go. Release 0.5 ignores it.
	Stranded uint64 `json:"stranded,omitempty"`
	// Free means that the store has departed, and no longer decrements counters. Hold identifies a store that has departed, but
	// may still decrement them. Heir is the successor.
	Free bool          `json:"free,omitempty"`
	Hold withheldStore `json:"hold,omitzero"`
	Heir crdt.Actor    `json:"heir,omitempty"`
}

// withheldStore identifies a store that was removed from a cluster, and whose silo may still be running.
type withheldStore struct {
	Cluster string `json:"cluster"`
	Store   string `json:"store"` // the store's id, or its actor if the id is no longer known
	Addr    string `json:"addr"`
}

func (h withheldStore) Error() string {
	return fmt.Sprintf("store %s was removed, but its silo at %s may still use its rights. Make sure that it has stopped, then run siloctl return-rights %[1]s",
		h.Store, cmp.Or(h.Addr, "an unknown address"))
}

func recordKey(owner crdt.Actor) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID("martinelli.rights", strconv.FormatUint(uint64(owner), 16)), State: wire.PlaceState}
}

func decodeRecord(value []byte) (rec record, err error) {
	if len(value) > 0 {
		err = json.Unmarshal(value, &rec)
	}
	return rec, err
}

// readRecord reads a record from this silo's replica.
func (s *Rights) readRecord(owner crdt.Actor) (record, error) {
	_, value, _ := s.Ledger.Get(recordKey(owner))
	return decodeRecord(value)
}

// memberOf returns the membership's entry for the store with the given actor.
func (s *Rights) memberOf(a crdt.Actor) (view.Member, bool) {
	for _, m := range s.Self.Views.Current().Members {
		if ActorOf(m.ID) == a {
			return m, true
		}
	}

	return view.Member{}, false
}

// checkWithheld returns an error that explains why the rights of a departed store are withheld, or nil if they may be reclaimed.
// They may be reclaimed if the record has Free set, or if the store's last incarnation has handed over. If the membership has
// forgotten the store, the record's field Hold decides: the rights of a store that this cluster has removed are withheld. In a
// restored cluster, any other store comes from the backup, and its rights are free.
func (s *Rights) checkWithheld(owner crdt.Actor) error {
	rec, err := s.readRecord(owner)
	if err != nil || rec.Free {
		return err
	}

	if m, isMember := s.memberOf(owner); isMember {
		if rec.Rested == m.Incarnation {
			return nil
		}
		return withheldStore{Store: string(m.ID), Addr: m.Addr}
	}

	switch {
	case rec.Hold.Cluster == s.Self.Store.Cluster():
		return rec.Hold
	case s.Eras.History().Founding().From != "": // this cluster was restored, so the store comes from the backup
		return nil
	}

	return withheldStore{Store: strconv.FormatUint(uint64(owner), 10)} // an earlier release removed the store
}

// withheldKey is where the ledger lists the stores whose rights were withheld when they departed. The membership forgets them.
var withheldKey = commit.StateKey{Grain: wire.NewID("martinelli.rights", "held"), State: wire.PlaceState}

// departedActors returns the actors in list, which is the value at withheldKey, and those of the members that the ledger no
// longer lists.
func (s *Rights) departedActors(list []byte) (all []crdt.Actor, err error) {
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

// addToWithheldList adds a store to the list at withheldKey, together with the stores that an earlier release has removed. It
// drops the stores whose rights are free.
func (s *Rights) addToWithheldList(ctx context.Context, owner crdt.Actor) error {
	version, value, err := s.Blocks.Load(ctx, withheldKey)
	if err != nil {
		return err
	}

	actors, err := s.departedActors(value)
	if err != nil {
		return err
	}

	actors = slices.DeleteFunc(append(actors, owner), func(a crdt.Actor) bool {
		rec, _ := s.readRecord(a)
		m, isMember := s.memberOf(a)
		isJoining := isMember && m.Alive() && a != owner // the ledger does not know about this member yet
		return rec.Free || isJoining
	})

	slices.Sort(actors)
	value, _ = json.Marshal(slices.Compact(actors)) // cannot fail: only numbers
	_, err = s.Blocks.Write(ctx, []commit.Read{{Key: withheldKey, Version: version}}, []commit.Write{{Key: withheldKey, Value: value}})

	return err
}

// checkAnyWithheld calls checkWithheld for the given store and for every other departed store, and returns the first error. It
// remembers the store that caused the error, for Examine.
func (s *Rights) checkAnyWithheld(owner crdt.Actor) error {
	_, list, _ := s.Ledger.Get(withheldKey)
	departed, err := s.departedActors(list)
	if err != nil {
		return err
	}

	for _, candidate := range append([]crdt.Actor{owner}, slices.DeleteFunc(departed, s.isListedStore)...) {
		if err := s.checkWithheld(candidate); err != nil {
			s.mu.Lock()
			s.needed[candidate] = struct{}{}
			s.mu.Unlock()
			return err
		}
	}

	return nil
}

// changeRecord applies change to a store's record, commits the result, and returns it.
func (s *Rights) changeRecord(ctx context.Context, owner crdt.Actor, change func(*record)) (record, error) {
	key := recordKey(owner)
	version, value, err := s.Blocks.Load(ctx, key)
	if err != nil {
		return record{}, err
	}

	rec, err := decodeRecord(value)
	if err != nil {
		return record{}, err
	}

	change(&rec)
	value, _ = json.Marshal(rec) // cannot fail: only numbers and strings

	// Write the record even if nothing has changed, because the loaded value may be stale.
	_, err = s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
	return rec, err
}

// hasBoundedCounter reports whether the build has a bounded counter.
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

// isListedStore reports whether an actor belongs to a store that this silo's replica of ledger 0 lists as part of the cluster.
func (s *Rights) isListedStore(a crdt.Actor) bool {
	return slices.ContainsFunc(s.Ledger.Silos(), func(store string) bool { return ActorOf(view.SiloID(store)) == a })
}

// SuccessorOf returns the actor that receives the rights of owner. It returns zero unless owner is a departed store. The first
// silo to ask becomes the successor.
func (s *Rights) SuccessorOf(ctx context.Context, owner crdt.Actor) (crdt.Actor, error) {
	if owner&StoreActors == 0 || s.isListedStore(owner) {
		return 0, nil
	}

	// The store may have joined a moment ago, or may have run again since it handed over.
	if err := cmp.Or(s.Leaders.CatchUp(ctx), s.Leaders.CatchUpWithMembers(ctx)); err != nil {
		return 0, fmt.Errorf("returning them requires a majority of the silos: %w", err)
	}

	// A store that the ledger does not list cannot become a successor.
	if s.isListedStore(owner) || !s.isListedStore(ActorOf(s.Self.ID)) {
		return 0, nil
	}
	if err := s.checkAnyWithheld(owner); err != nil {
		return 0, err
	}

	rec, err := s.readRecord(owner)

	// The write commits only if the record is unchanged, and keeps an earlier successor (Heir). So all silos get the same
	// successor.
	for err == nil && rec.Heir == 0 {
		rec, err = s.changeRecord(ctx, owner, func(rec *record) { rec.Free, rec.Heir = true, cmp.Or(rec.Heir, ActorOf(s.Self.ID)) })
		if errors.Is(err, txnhost.ErrStale) { // a concurrent write also needed the rights, and may have named the successor
			err = s.Leaders.CatchUp(ctx)
			if err == nil {
				rec, err = s.readRecord(owner)
			}
		}
	}

	if err != nil {
		return 0, fmt.Errorf("naming their successor: %w", err)
	}

	return rec.Heir, nil
}

// Examine warns about withheld rights, once a write on this silo has needed them, and about failed handovers (see failed_handovers.go).
func (s *Rights) Examine(f *wire.Findings) {
	s.examineFailedHandovers(f)

	s.mu.Lock()
	defer s.mu.Unlock()
	for owner := range s.needed {
		cause := s.checkWithheld(owner)
		if cause == nil || s.isListedStore(owner) {
			delete(s.needed, owner)
			continue
		}
		f.Trouble(wire.Trouble{
			Area: wire.AreaSilo, Name: "rights", What: "rights to bounded counters are held back, because the silo of a removed store may still run", Count: 1,
			Next: "Make sure that the silo has stopped, then run siloctl return-rights with the store's id", Cause: cause.Error(),
		})
	}
}

// retryDelay is the delay between two attempts of recordHandoverOutcome.
const retryDelay = 100 * time.Millisecond

// NoteHandedOver records in the ledger that this incarnation has handed its writes over, and retries until ctx ends. If it fails,
// the incarnation counts as crashed: its rights are withheld until an administrator frees them, and consistency levels and
// backups need its store until the store is removed.
func (s *Rights) NoteHandedOver(ctx context.Context) error {
	return s.recordHandoverOutcome(ctx, &s.handoverRecorded, func(rec *record) { rec.Rested = s.Self.Incarnation })
}

// HasNotedHandover reports whether NoteHandedOver has written its record.
func (s *Rights) HasNotedHandover() bool { return s.handoverRecorded.Load() }

// recordHandoverOutcome applies change to this store's record and then sets recorded, unless recorded is already set. It retries
// while another silo is active.
func (s *Rights) recordHandoverOutcome(ctx context.Context, recorded *atomic.Bool, change func(*record)) error {
	for !recorded.Load() && s.Membership.SomebodyElse() {
		_, err := s.changeRecord(ctx, ActorOf(s.Self.ID), change)
		recorded.Store(err == nil)
		if err == nil || !backoff.Sleep(ctx, retryDelay) {
			return err
		}
	}

	return nil
}

// HasHandedOver reports whether a member is dead, and its last incarnation has handed its writes over.
func (s *Rights) HasHandedOver(m view.Member) bool { return HasHandedOver(s.Ledger, m) }

// HasHandedOver is like [Rights.HasHandedOver], but reads the given replica of ledger 0.
func HasHandedOver(ledger *commit.Ledger, m view.Member) bool {
	if m.Alive() {
		return false
	}

	_, value, _ := ledger.Get(recordKey(ActorOf(m.ID)))
	rec, err := decodeRecord(value)
	return err == nil && rec.Rested == m.Incarnation
}

// Departed returns the stores that are no longer members, and that ledger 0 may now release, which means that it stops keeping
// changes of variables for them. The leader of ledger 0 calls it periodically. With bounded counters, a store is returned only
// after RecordDeparture has finished, which Departed starts.
func (s *Rights) Departed() (stores []string) {
	members, _ := s.LedgerLog.Members()
	departed := slices.DeleteFunc(s.Ledger.Silos(), func(store string) bool {
		_, isMember := members.Find(store)
		return isMember
	})
	if len(departed) > 0 && s.Eras.Begun() && !s.hasBoundedCounter() {
		return departed
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.departureRecorded, func(store string, _ bool) bool { return !slices.Contains(departed, store) })
	for _, store := range departed {
		recorded, known := s.departureRecorded[store]
		if recorded {
			stores = append(stores, store)
		} else if !known {
			s.departureRecorded[store] = false
			s.Life.Go(func() { s.RecordDeparture(view.SiloID(store)) })
		}
	}

	return stores
}

// departureTimeout bounds one attempt of RecordDeparture.
const departureTimeout = 30 * time.Second

// RecordDeparture records whether a departed store may still decrement counters. Only the membership knows the store's last
// incarnation, and will eventually forget it, so the field Free is set now if that incarnation has handed over. The field Hold
// and the list at withheldKey preserve the store's name. Departed returns the store only after RecordDeparture has succeeded.
func (s *Rights) RecordDeparture(store view.SiloID) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), departureTimeout)
	defer cancel()

	err := s.Eras.Begin(ctx, s.LedgerLog)
	if err == nil && s.hasBoundedCounter() {
		err = s.Leaders.CatchUpWithMembers(ctx)
	}

	if err == nil && s.hasBoundedCounter() {
		last, known := s.Self.Views.Current().Member(store)
		_, err = s.changeRecord(ctx, ActorOf(store), func(rec *record) {
			rec.Free, rec.Hold = rec.Free || known && rec.Rested == last.Incarnation, withheldStore{s.Self.Store.Cluster(), string(store), last.Addr}
		})
	}

	if err == nil && s.hasBoundedCounter() {
		err = s.addToWithheldList(ctx, ActorOf(store))
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.departureRecorded[string(store)] = true
	if err != nil {
		delete(s.departureRecorded, string(store)) // the next call of Departed starts another attempt
	}
}

// Return frees the rights of a removed store, after an administrator has confirmed that its silo is not running.
func (s *Rights) Return(ctx context.Context, from actor.Peer, store view.SiloID) *link.AdminReply {
	if !s.Membership.IsServing() {
		return access.Refused(link.AdminLater, "silo %s is joining its cluster", s.Self.Addr)
	}
	if err := s.Leaders.CatchUp(ctx); err != nil {
		return access.Refused(link.AdminLater, "%v", err)
	}

	owner := ActorOf(store)

	// The ledger may list a store that never became a member. It releases the store only after RecordDeparture.
	listed := s.isListedStore(owner)

	// A store whose id is no longer known is identified by the number of its actor: see checkWithheld.
	if n, err := strconv.ParseUint(string(store), 10, 64); err == nil && crdt.Actor(n)&StoreActors != 0 {
		owner = crdt.Actor(n)
	} else if rec, _ := s.readRecord(owner); rec == (record{}) && !listed {
		if _, known := s.Self.Views.Current().Member(store); !known {
			return access.Refused(link.AdminUnknown, "no rights of a store %s are held back: name it by the id that siloctl status shows", store)
		}
	}

	if s.isListedStore(owner) {
		if members, _ := s.LedgerLog.Members(); !slices.ContainsFunc(members.List, func(m consensus.Member) bool {
			return ActorOf(view.SiloID(m.ID)) == owner
		}) {
			return access.Refused(link.AdminLater, "store %s is being removed", store)
		}
		return access.Refused(link.AdminLiving, "store %s still belongs to the cluster: remove it first", store)
	}

	if _, err := s.changeRecord(ctx, owner, func(rec *record) { rec.Free = true }); err != nil {
		return access.Refused(link.AdminLater, "%v", err)
	}

	s.Self.Log.Info("an administrator has freed the rights of a store", "store", string(store), "from", from.Addr, "principal", from.Principal)
	return &link.AdminReply{Status: link.AdminOK}
}
