package consensus

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// A directory that remembers all that others were told of is the newest, whatever it lost besides. A copy from
// before the newest timestamp is refused, and so is a second one.
func TestRunsFollowEachOther(t *testing.T) {
	t.Parallel()
	dir, copied := t.TempDir(), t.TempDir()
	open := func(dir string) *Store {
		s, err := OpenStore(dir)
		require.NoError(t, err)
		return s
	}
	peer := open("")
	s := open(dir)
	meet := func(s *Store, number uint64, addr string) error {
		run, err := s.Begin(number, 0, addr)
		require.NoError(t, err)
		return peer.Meet(run)
	}
	require.NoError(t, meet(s, 10, "c:1"))
	require.NoError(t, s.Close())
	require.NoError(t, os.CopyFS(copied, os.DirFS(dir)))

	s = open(dir)
	require.NoError(t, meet(s, 5, "c:1"), "the clock was set back")
	require.Equal(t, Run{Store: s.ID(), Number: 11, After: 10, Mark: 11, Served: 1, ServedBefore: 1, Addr: "c:1", KnowsZones: true}, s.Run())
	require.NoError(t, peer.Meet(s.Run()), "another connection of the same run")
	second := open(copied)
	err := meet(second, 20, "d:1")
	var old *OldCopy
	require.ErrorAs(t, err, &old)
	require.Equal(t, s.Run(), old.Known)
	require.ErrorContains(t, err, "c:1")
	require.ErrorContains(t, err, "d:1")
	require.ErrorAs(t, second.Outdate(old.Known), new(*OldCopy))
	select {
	case <-second.Outdated():
	default:
		require.Fail(t, "the copy does not know that it is one")
	}
	require.ErrorAs(t, second.OldCopy(), &old)
	require.Equal(t, copied, old.Dir)

	// A copy that was made while the store ran is older than its next timestamp.
	live := t.TempDir()
	require.NoError(t, os.CopyFS(live, os.DirFS(dir)))
	told, err := s.Advance(time.Unix(0, 100))
	require.NoError(t, err)
	require.NoError(t, peer.Meet(told))
	_, err = s.Advance(time.Unix(0, 200)) // and nobody was told of this one
	require.NoError(t, err)
	require.ErrorAs(t, meet(open(live), 300, "c:1"), &old)
	require.NoError(t, s.OldCopy())
	require.NoError(t, s.Outdate(peer.incarnations.others[s.ID()]), "what others know of the run itself says nothing against it")
	require.NoError(t, s.Close())

	// Others remember it over their own restart.
	home := t.TempDir()
	witness := open(home)
	require.NoError(t, witness.Meet(s.Run()))
	require.NoError(t, witness.Close())
	witness = open(home)
	require.Equal(t, "c:1", witness.Where(s.ID()))
	late := Run{Store: s.ID(), Number: 400, After: 100, Mark: 400}
	require.ErrorAs(t, witness.Meet(late), &old)
	s = open(dir)
	run, err := s.Begin(400, 0, "c:2")
	require.NoError(t, err)
	require.NoError(t, witness.Meet(run))

	// A store that runs lets no second one run, however new that is.
	require.ErrorAs(t, s.Meet(Run{Store: s.ID(), Number: 500, After: s.Run().Mark, Mark: 500, Addr: "e:1"}), &old)
	require.False(t, Run{Number: 500, After: s.Run().Mark}.continues(old.Known))
}

// The starts of a copy make timestamps too. They must not make it the newest directory.
func TestTheStartsOfACopyDoNotCount(t *testing.T) {
	t.Parallel()
	dir, copied := t.TempDir(), t.TempDir()
	open := func(dir string) *Store {
		s, err := OpenStore(dir)
		require.NoError(t, err)
		return s
	}
	begin := func(s *Store, number uint64) Run {
		run, err := s.Begin(number, 0, "c:1")
		require.NoError(t, err)
		return run
	}
	advance := func(s *Store, to int64) Run {
		run, err := s.Advance(time.Unix(0, to))
		require.NoError(t, err)
		return run
	}
	told := open("")
	away := open("")
	s := open(dir)
	begin(s, 10)
	require.NoError(t, away.Meet(advance(s, 20)))
	require.NoError(t, os.CopyFS(copied, os.DirFS(dir)))
	require.NoError(t, told.Meet(advance(s, 30)))

	old := open(copied)
	for number := range uint64(3) {
		begin(old, 40+2*number)
		run, err := old.AdvanceWaiting(time.Unix(0, 0))
		require.NoError(t, err)
		require.ErrorAs(t, told.Meet(run), new(*OldCopy))
		require.NoError(t, away.Meet(run), "it has missed the last mark")
	}
	for number := range uint64(2) { // the first ends before it serves
		run := begin(s, 50+number)
		require.NoError(t, errors.Join(told.Meet(run), away.Meet(run)))
	}

	// A run that waits votes, so its timestamps count among those of the same history.
	waiting, err := s.AdvanceWaiting(time.Unix(0, 55))
	require.NoError(t, errors.Join(err, told.Meet(waiting)))
	require.ErrorAs(t, told.Meet(Run{Store: s.ID(), Number: 56, After: 51, Mark: 56, Served: 30, ServedBefore: 30}), new(*OldCopy))

	// An earlier build runs in between, which knows only timestamps.
	require.NoError(t, told.Meet(Run{Store: s.ID(), Number: 60, After: 55, Mark: 60}))
	require.NoError(t, told.Meet(Run{Store: s.ID(), Number: 70, After: 60, Mark: 70, Served: 30, ServedBefore: 30}))
}

// A copy may serve for a moment before it hears that it is refused.
func TestARefusedRunMakesNoServedMark(t *testing.T) {
	t.Parallel()
	s, err := OpenStore("")
	require.NoError(t, err)
	_, err = s.Begin(10, 0, "c:1")
	require.NoError(t, err)
	_, err = s.Advance(time.Unix(0, 20))
	require.NoError(t, err)
	_, err = s.Begin(40, 0, "d:1")
	require.NoError(t, err)
	newest := Run{Store: s.ID(), Number: 10, Mark: 30, Served: 30}
	require.ErrorAs(t, s.Outdate(newest), new(*OldCopy))

	_, err = s.Advance(time.Unix(0, 50))
	require.NoError(t, err)
	again, err := s.Begin(60, 0, "d:1")
	require.NoError(t, err)
	require.EqualValues(t, 20, again.ServedBefore)
	require.False(t, again.continues(newest))
}

func TestMarksOfACopyThatHasNeverServedDoNotCount(t *testing.T) {
	t.Parallel()

	s, err := OpenStore("")
	require.NoError(t, err)
	_, err = s.Begin(40, 0, "d:1")
	require.NoError(t, err)
	_, err = s.AdvanceWaiting(time.Unix(0, 50))
	require.NoError(t, err)

	again, err := s.Begin(60, 0, "d:1")
	require.NoError(t, err)
	require.False(t, again.continues(Run{Store: s.ID(), Number: 10, Mark: 30, Served: 30}))
}

func TestTheFirstServedMarkOfAnUpgradedDirectory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		last Run
		want uint64
	}{
		"its last run has made a mark":       {Run{Number: 20, After: 10, Mark: 30}, 30},
		"its last run may have been refused": {Run{Number: 20, After: 10, Mark: 20}, 10},
	} {
		s, err := OpenStore("")
		require.NoError(t, err)
		require.NoError(t, s.incarnations.save(c.last))
		run, err := s.Begin(40, 0, "c:1")
		require.NoError(t, err)
		require.Equal(t, []uint64{c.want, c.want}, []uint64{run.Served, run.ServedBefore}, name)
	}
}

// Directories of builds that did not note runs go on, and what is damaged is not guessed.
func TestRunsOfOtherBuilds(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	s, err := OpenStore(dir)
	require.NoError(t, err)
	run, err := s.Begin(7, 6, "a:1")
	require.NoError(t, err)
	require.EqualValues(t, 6, run.After)
	require.NoError(t, s.Close())
	require.NoError(t, os.WriteFile(filepath.Join(dir, incarnationsFile), []byte("{"), 0o600))

	_, err = OpenStore(dir)
	require.ErrorAs(t, err, new(*Damaged))
}

// runsGuard has stores introduce themselves on connections in memory.
type runsGuard struct{ store *Store }

type introduction struct {
	Run   Run
	Known *Run // of a refusal
}

func send(c net.Conn, i introduction) error {
	b, err := json.Marshal(i)
	if err == nil {
		_, err = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...))
	}
	return err
}

func receive(c net.Conn) (i introduction, err error) {
	head := make([]byte, 2)
	if _, err := io.ReadFull(c, head); err != nil {
		return i, err
	}

	b := make([]byte, binary.BigEndian.Uint16(head))
	if _, err := io.ReadFull(c, b); err != nil {
		return i, err
	}

	return i, json.Unmarshal(b, &i)
}

func (g runsGuard) Dial(c net.Conn, _, _ string) (net.Conn, error) {
	if err := send(c, introduction{Run: g.store.Run()}); err != nil {
		return nil, err
	}

	answer, err := receive(c)
	if err == nil && answer.Known != nil {
		err = errors.Join(errors.New("refused"), g.store.Outdate(*answer.Known))
	}
	if err == nil {
		err = g.store.Meet(answer.Run)
	}

	return c, err
}

func (g runsGuard) Accept(c net.Conn) (net.Conn, error) {
	other, err := receive(c)
	if err != nil {
		return nil, err
	}

	answer := introduction{Run: g.store.Run()}
	err = g.store.Meet(other.Run)
	if old := (*OldCopy)(nil); errors.As(err, &old) {
		answer.Known = &old.Known
	}

	return c, errors.Join(err, send(c, answer))
}

// copied returns a copy of what a replica has on its disk.
func (m *MemoryStore) copied(t *testing.T) *MemoryStore {
	out := NewMemoryStore()
	first, err := m.log.FirstIndex()
	require.NoError(t, err)
	last, err := m.log.LastIndex()
	require.NoError(t, err)

	for i := first; i <= last && i > 0; i++ {
		var entry raft.Log
		require.NoError(t, m.log.GetLog(i, &entry))
		require.NoError(t, out.log.StoreLog(&entry))
	}

	for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
		if n, err := m.log.GetUint64([]byte(key)); err == nil {
			require.NoError(t, out.log.SetUint64([]byte(key), n))
		}
	}

	if v, err := m.log.Get([]byte("LastVoteCand")); err == nil {
		require.NoError(t, out.log.Set([]byte("LastVoteCand"), v))
	}

	out.snapshots.newest = m.snapshots.newest
	return out
}

// copied returns a copy of what a store remembers.
func (s *Store) copied() *Store {
	out := &Store{id: s.id, state: s.currentState(), incarnations: newIncarnations(nil, "", s.id), unlock: s.unlock}
	out.incarnations.self = s.Run()
	return out
}

// Of three replicas one was away when entries were acknowledged by the other two. Of those one dies, and the other
// is restored from a copy that is older than the entries. The copy must not elect the replica that lacks them.
func TestOldCopyDoesNotVote(t *testing.T) {
	t.Parallel()
	for name, unguarded := range map[string]bool{"guarded": false, "unguarded": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var c *trio
				begun := uint64(0)
				c = newTrio(t, 3, func(cfg *Config) {
					begun++
					_, err := cfg.Identity.Begin(begun, 0, cfg.Self.Addr)
					require.NoError(t, err)
					if !unguarded {
						cfg.Guard = runsGuard{cfg.Identity}
					}
				})

				lead := c.leader()
				away, victim := (lead+1)%3, (lead+2)%3
				c.kill(victim)
				log := c.stores[victim].copied(t)
				id := c.ids[victim].copied()
				c.start(victim)

				for _, i := range []int{lead, away} { // have heard that it runs again
					eventually(t, func() bool {
						c.ids[i].incarnations.mu.Lock()
						defer c.ids[i].incarnations.mu.Unlock()
						return unguarded || c.ids[i].incarnations.others[c.servers[victim].ID].Number == c.ids[victim].Run().Number
					})
				}

				c.kill(away)
				lead = c.leader()
				c.propose(lead, "paid")

				for _, i := range []int{lead, victim} {
					require.NoError(t, c.groups[i].WaitApplied(within(t, patienceOfTests), 1))
				}

				c.kill(victim)
				c.kill(slices.IndexFunc(c.groups, func(g *Group) bool { return g != nil }))
				newest := c.stores[victim]
				known := c.ids[victim]
				c.stores[victim] = log
				c.ids[victim] = id
				c.start(victim)
				c.start(away)

				if unguarded {
					l := c.leader()
					require.Equal(t, "1", c.propose(l, "spent"), "an acknowledged entry is lost: that is what the check is for")
					return
				}

				select {
				case <-id.Outdated():
				case <-time.After(patienceOfTests):
					require.Fail(t, "the copy was not refused")
				}

				require.ErrorAs(t, id.OldCopy(), new(*OldCopy))
				c.kill(victim)
				c.stores[victim] = newest
				c.ids[victim] = known
				c.start(victim) // the newest directory was not lost after all
				require.Equal(t, "2", c.propose(c.leader(), "spent"))
			})
		})
	}
}

func TestAStartAsksTheWitnessesOfTheLastRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := OpenStore(dir)
	require.NoError(t, err)
	for timestamp, id := range []string{"voter", "member", "removed"} {
		require.NoError(t, s.Meet(Run{Store: id, Number: 1, Mark: uint64(1 + timestamp), Addr: id + ":1"}))
	}
	require.Equal(t, []string{"removed:1", "member:1"}, s.Places(2), "an earlier release has noted no witnesses")
	s.SetWitnesses([]string{"voter", "never met", "member"})
	_, err = s.Advance(time.Now())
	require.NoError(t, err)
	require.NoError(t, s.Close())

	s, err = OpenStore(dir)
	require.NoError(t, err)
	require.Equal(t, []string{"voter:1"}, s.Places(1))
	require.Equal(t, []string{"voter:1", "member:1"}, s.Places(16))
	require.NoError(t, s.Close())
}

func TestAClosedStoreLeavesItsDirectoryAlone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := OpenStore(dir)
	require.NoError(t, err)
	_, err = s.Begin(10, 0, "a:1")
	require.NoError(t, err)
	require.NoError(t, s.Close())
	before, err := os.ReadFile(filepath.Join(dir, incarnationsFile))
	require.NoError(t, err)

	require.NoError(t, s.Meet(Run{Store: "other", Number: 20, Mark: 20, Addr: "b:1"}))
	after, err := os.ReadFile(filepath.Join(dir, incarnationsFile))
	require.NoError(t, err)
	require.Equal(t, string(before), string(after))
}
