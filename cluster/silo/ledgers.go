package silo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here a silo hosts its replicas of ledgers 1 to Config.Ledgers. It opens one when it founds the ledger, or when the
// ledger's leader has added it, and closes it when it has been removed. The files stay: see consensus.Store.Recall.

// ledgers is what the Config says of them.
func (c Config) ledgers() view.Ledgers {
	if c.Ledgers <= 1 {
		return view.Ledgers{}
	}
	return view.Ledgers{Count: c.Ledgers, Replicas: cmp.Or(c.LedgerReplicas, 3)}
}

func (c Config) checkLedgers() error {
	switch {
	case c.Ledgers < 0 || c.Ledgers > view.MaxLedgers:
		return &ConfigError{"Ledgers", fmt.Sprintf("is %d. Set it to a number from 2 to %d, or leave it out for one ledger", c.Ledgers, view.MaxLedgers)}
	case c.LedgerReplicas != 0 && c.Ledgers <= 1:
		return &ConfigError{"LedgerReplicas", "is set, and a single ledger is on all silos. Leave it out, or set Ledgers"}
	case c.LedgerReplicas != 0 && c.LedgerReplicas != 3 && c.LedgerReplicas != 5:
		return &ConfigError{"LedgerReplicas", fmt.Sprintf("is %d. Set it to 3 or 5", c.LedgerReplicas)}
	}
	return nil
}

// otherLedgers turns a *consensus.OtherSettings into the error of the Config. It is nil for any other error.
func otherLedgers(err error) error {
	other := (*consensus.OtherSettings)(nil)
	if !errors.As(err, &other) {
		return nil
	}
	one, whose := view.Ledgers{}.String(), "the cluster of this data directory was founded with"
	if other.Addr != "" {
		whose = "the silo at " + other.Addr + " has"
	}
	return &ConfigError{"Ledgers", fmt.Sprintf("asks for %s, and %s %s. Give all silos the Ledgers and LedgerReplicas of the founders. To change them, restore a backup into a new cluster",
		cmp.Or(other.Given, one), whose, cmp.Or(other.Theirs, one))}
}

// shelf has the replicas of a run.
type shelf struct {
	view.Ledgers
	cluster string
	config  consensus.Config // what is the same for all groups
	port    *consensus.Port  // nil in memory
	places  []place          // by number, from 1
	cut     cut
}

// place is where the replica of one ledger is, if this silo has one.
type place struct {
	open     atomic.Pointer[replica]
	recalled chan uint64 // one: a version of the ledger's members that has this silo. The leader repeats it
}

// replica is this silo's replica of one of several ledgers.
type replica struct {
	number    int
	group     *consensus.Group
	ledger    *commit.Ledger
	feeds     feeds
	decisions decisionOrder
	fsm       *fsm
}

// replica returns nil if this silo has none of that ledger.
func (h *shelf) replica(number int) *replica {
	if number < 1 || number >= len(h.places) {
		return nil
	}
	return h.places[number].open.Load()
}

func (h *shelf) replicas() (all []*replica) {
	for number := range h.places {
		if r := h.replica(number); r != nil {
			all = append(all, r)
		}
	}
	return all
}

// partOf names a ledger in what the store remembers, in metrics, and its directory.
func partOf(number int) string { return fmt.Sprint("ledger-", number) }

// logs are the groups that this silo has a replica of, by their names in metrics.
func (s *run) logs() map[string]*consensus.Group {
	all := map[string]*consensus.Group{"membership": s.council, "ledger": s.group}
	for _, r := range s.shelf.replicas() {
		all[partOf(r.number)] = r.group
	}
	return all
}

// openLedgers opens the replicas that this silo had, and founds those that are placed on it among the founders. Seeds are
// by number.
func (s *run) openLedgers(ctx context.Context, founders []consensus.Server, seeds map[int]*consensus.Seed) error {
	h := &s.shelf
	if h.Count == 0 {
		return nil
	}
	s.opened(func(context.Context) error {
		return atOnce(h.replicas(), func(r *replica) error { return r.group.Close() })
	})
	var ids []view.SiloID
	for _, f := range founders {
		ids = append(ids, view.SiloID(f.ID))
	}
	for i, placed := range h.Place(ids) {
		number, founds := i+1, slices.Contains(placed, s.id)
		h.places[number].recalled = make(chan uint64, 1)
		if !founds && !s.store.Keeps(partOf(number)) {
			continue
		}
		part, err := s.store.KeptPart(partOf(number))
		if err == nil && founds {
			first := slices.DeleteFunc(slices.Clone(founders), func(f consensus.Server) bool { return !slices.Contains(placed, view.SiloID(f.ID)) })
			_, _, err = s.store.FoundPart(partOf(number), first)
		}
		if err == nil && part.Cluster() != "" && !part.Removed() {
			err = s.openReplica(ctx, number, part, seeds[number])
		}
		if err != nil {
			return fmt.Errorf("silo: ledger %d: %w", number, err)
		}
	}
	return nil
}

func (s *run) openReplica(ctx context.Context, number int, part *consensus.Store, seed *consensus.Seed) (err error) {
	h := &s.shelf
	r := &replica{number: number, ledger: commit.NewLedger(commit.Config{Number: number})}
	r.fsm = &fsm{ledger: r.ledger, applied: func(uint64) {}, failed: s.fail}
	c := h.config
	c.ClusterID, c.Identity, c.Returns, c.Seed, c.Founders = part.Cluster(), part, true, seed, nil
	c.Dir, c.Store, c.Segment = s.dir(partOf(number)), s.config.Memory.ledger(number), 4<<20
	c.FSM, c.Form = r.fsm, commit.Form
	c.CommitLag = 200 * time.Millisecond // nobody reads from a follower
	c.Beat = 100 * time.Millisecond
	c.Group, c.Logger = dataGroup+byte(number), s.log.With("ledger", number)
	founding, _ := part.Founded()
	for _, f := range founding.Founders {
		at, _ := logAddr(f.Addr) // checked when the cluster was founded
		c.Founders = append(c.Founders, consensus.Server{ID: f.ID, Addr: at})
	}
	if h.port != nil {
		c.Listener = h.port.Group(c.Group)
	}
	if r.group, err = consensus.Open(ctx, c); err != nil {
		return err
	}
	h.places[number].open.Store(r)
	return nil
}

// ledger is the storage of one of several ledgers.
func (m *Memory) ledger(number int) *consensus.MemoryStore {
	store, _ := m.ledgers.LoadOrStore(number, consensus.NewMemoryStore())
	return store.(*consensus.MemoryStore)
}

// hostLedgers looks after the ledgers until the run ends.
func (s *run) hostLedgers() {
	s.loops.Go(func() { s.followElections(s.life, 0, s.group) })
	if s.shelf.Count == 0 {
		return
	}
	s.node.HandleNotify(link.ServiceRecall, s.recalled)
	s.loops.Go(func() { s.blocks.Tend(s.life, 0, s.ledger, s.group.IsLeader) })
	for number := 1; number <= s.shelf.Count; number++ {
		s.loops.Go(func() {
			if err := s.hostLedger(s.life, number); err != nil && s.life.Err() == nil {
				s.fail(fmt.Errorf("silo: ledger %d: %w", number, err))
			}
		})
	}
}

// hostLedger opens and closes the replica of a ledger, as its leader decides, until ctx ends.
func (s *run) hostLedger(ctx context.Context, number int) error {
	at := &s.shelf.places[number]
	for {
		if r := at.open.Load(); r != nil {
			if s.tend(ctx, r); ctx.Err() != nil {
				return nil
			}
			at.open.Store(nil)
			if err := r.group.Close(); err != nil {
				return err
			}
			select {
			case <-at.recalled: // from before the removal
			default:
			}
		}
		select {
		case version := <-at.recalled:
			part, err := s.store.KeptPart(partOf(number))
			if err == nil {
				err = part.Recall(consensus.PartOf(s.shelf.cluster, partOf(number)), version)
			}
			if err == nil {
				err = s.openReplica(ctx, number, part, nil)
			}
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// tend does the work of a replica until it has been removed, or ctx ends.
func (s *run) tend(ctx context.Context, r *replica) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks.Go(func() { s.blocks.Tend(ctx, r.number, r.ledger, r.group.IsLeader) })
	tasks.Go(func() { s.governLedger(ctx, r) })
	tasks.Go(func() { s.followElections(ctx, r.number, r.group) })
	s.awaitRemoval(ctx, r.group)
}

// followElections sends this silo's requests to each new leader of a ledger, as soon as the replica here has heard of it.
func (s *run) followElections(ctx context.Context, number int, group *consensus.Group) {
	for {
		_, changed := group.Leadership()
		if leader, ok := s.leaderIn(group); ok {
			s.blocks.Leader.Elected(number, leader)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// recall tells a silo that a version of a ledger's members has it.
func (s *run) recall(id view.SiloID, number int, version uint64) {
	b := protowire.AppendVarint(protowire.AppendVarint(nil, uint64(number)), version)
	_ = s.peers.With(link.ServiceRecall).Notify(id, b) // again until its replica answers
}

// recalled is the handler of link.ServiceRecall.
func (s *run) recalled(from actor.Peer, b []byte) {
	number, n := protowire.ConsumeVarint(b)
	if n < 0 || number < 1 || number > uint64(s.shelf.Count) || s.siloAt(from) == "" {
		return
	}
	if version, n := protowire.ConsumeVarint(b[n:]); n > 0 {
		select {
		case s.shelf.places[number].recalled <- version:
		default:
		}
	}
}

// askLedger asks the leader of a ledger.
func (s *run) askLedger(ctx context.Context, number int, r *link.LeaderRequest) (*link.LeaderReply, error) {
	r.Ledger = number
	return s.blocks.Leader.Do(ctx, r)
}

// leaderOf is who leads one of several ledgers, if this silo has a replica that knows.
func (s *run) leaderOf(number int) (link.LeaderAt, bool) {
	r := s.shelf.replica(number)
	if r == nil {
		return link.LeaderAt{}, false
	}
	return s.leaderIn(r.group)
}
