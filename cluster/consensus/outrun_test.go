package consensus

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// puppet leads a follower by hand, message by message.
type puppet struct {
	t     *testing.T
	c     *trio
	disks []*fullDisk // nil: in memory
	trans *transport
	term  uint64
}

const follower = 1

// lead has a test in the place of the first replica, for the second.
func lead(t *testing.T, onDisk bool, f func(p *puppet)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		idle := func(c *Config) { c.Heartbeat, c.skipFirstElection = time.Hour, true } // none of them starts an election
		var (
			c     *trio
			disks []*fullDisk
		)

		if onDisk {
			c, disks, _ = onDisks(t, 3, idle)
		} else {
			c = newTrio(t, 3, idle)
		}

		c.kill(0)
		log := slog.New(slog.DiscardHandler)
		cfg := Config{Self: c.servers[0], Founders: c.servers, ClusterID: "test", Network: &c.net, Heartbeat: time.Hour}.withDefaults()
		trans, err := newTransport(cfg, newMemberTracker(cfg), log, bridgeLogger(log))
		require.NoError(t, err)
		defer trans.Close()

		f(&puppet{t, c, disks, trans, 2})
	})
}

func (p *puppet) header() raft.RPCHeader {
	self := p.c.servers[0]
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(self.ID),
		Addr:            p.trans.EncodePeer(raft.ServerID(self.ID), raft.ServerAddress(self.Addr)),
	}
}

func (p *puppet) to() (raft.ServerID, raft.ServerAddress) {
	f := p.c.servers[follower]
	return raft.ServerID(f.ID), raft.ServerAddress(f.Addr)
}

// append sends the entries after one, up to another, and reports whether the follower has acknowledged them.
func (p *puppet) append(after, term, last, committed uint64) bool {
	p.t.Helper()
	args := &raft.AppendEntriesRequest{RPCHeader: p.header(), Term: p.term, PrevLogEntry: after, PrevLogTerm: term, LeaderCommitIndex: committed}
	for i := after + 1; i <= last; i++ {
		args.Entries = append(args.Entries, &raft.Log{Index: i, Term: p.term, Type: raft.LogCommand, Data: appendEntry([]byte{batchVersion}, p.entry(i))})
	}

	var resp raft.AppendEntriesResponse
	id, addr := p.to()
	require.NoError(p.t, p.trans.NetworkTransport.AppendEntries(id, addr, args, &resp))
	return resp.Success
}

func (p *puppet) entry(i uint64) []byte { return fmt.Appendf(nil, "%d of term %d", i, p.term) }

// members is the first configuration.
func (p *puppet) members() (conf raft.Configuration) {
	for _, f := range p.c.servers {
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(f.ID), Address: raft.ServerAddress(f.Addr)})
	}
	return conf
}

// save writes a snapshot of the first entries.
func (p *puppet) save(index uint64, to raft.SnapshotStore) {
	p.t.Helper()
	state := &journal{}
	for i := uint64(2); i <= index; i++ {
		state.Apply(i-1, p.entry(i))
	}

	captured, err := state.Snapshot()
	require.NoError(p.t, err)
	sink, err := to.Create(raft.SnapshotVersionMax, index, p.term, p.members(), 1, nil)
	require.NoError(p.t, err)
	require.NoError(p.t, (&capture{point: logPoint{index - 1, index, p.term}, state: captured, schedule: newSnapshotSchedule(0)}).Persist(sink))
}

// install sends a snapshot of the first entries, and reports whether the follower has installed it.
func (p *puppet) install(index uint64) bool {
	p.t.Helper()
	own := &memorySnapshots{}
	p.save(index, own)
	args := &raft.InstallSnapshotRequest{
		RPCHeader: p.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: p.term, LastLogIndex: index, LastLogTerm: p.term,
		Configuration: raft.EncodeConfiguration(p.members()), ConfigurationIndex: 1, Size: own.newest.meta.Size,
	}

	var resp raft.InstallSnapshotResponse
	id, addr := p.to()
	err := p.trans.InstallSnapshot(id, addr, args, &resp, bytes.NewReader(own.newest.data))

	return err == nil && resp.Success
}

// restart ends the follower, and starts it again on what it stored.
func (p *puppet) restart(meanwhile func(raft.SnapshotStore)) {
	p.t.Helper()
	p.c.kill(follower)
	p.trans.CloseStreams()

	if meanwhile != nil {
		var stored raft.SnapshotStore = p.c.stores[follower].snapshots
		if p.disks != nil {
			var err error
			stored, err = openSnapshots(p.disks[follower], "data", slog.New(slog.DiscardHandler))
			require.NoError(p.t, err)
		}

		meanwhile(stored)
	}

	p.c.start(follower)
}

// requireApplied waits until the follower has applied the last of some entries, which ends its state.
func (p *puppet) requireApplied(last uint64) {
	p.t.Helper()
	require.NoError(p.t, p.c.groups[follower].WaitApplied(within(p.t, patienceOfTests), last-1))
	all := p.c.fsms[follower].all()
	require.Len(p.t, all, int(last-1))
	require.Equal(p.t, string(p.entry(last)), all[last-2])
}

func onBoth(t *testing.T, f func(p *puppet)) {
	t.Parallel()
	t.Run("disk", func(t *testing.T) { lead(t, true, f) })
	t.Run("memory", func(t *testing.T) { lead(t, false, f) })
}

// A leader that gave up waiting sends a snapshot again. The copy that comes late does not take back what the follower
// has acknowledged since, applied or not.
func TestLateCopyOfASnapshotTakesNothingBack(t *testing.T) {
	onBoth(t, func(p *puppet) {
		require.True(p.t, p.install(150))
		require.True(p.t, p.append(150, 2, 151, 150))
		require.False(p.t, p.install(150))
		require.False(p.t, p.install(120))
		require.NoError(p.t, p.c.groups[follower].storage.log.GetLog(151, &raft.Log{}), "it was acknowledged")
		require.NoError(p.t, p.c.groups[follower].Snapshot(), "there is nothing new to take one of")
		require.True(p.t, p.append(151, 2, 152, 152))

		p.requireApplied(152)
		require.False(p.t, p.install(150))
		p.requireApplied(152)
		require.True(p.t, p.install(160), "it is new")

		p.requireApplied(160)
	})
}

// A follower whose log ends with entries of a leader that was replaced installs the snapshot of the next one, and goes
// on behind it.
func TestSnapshotReplacesEntriesThatConflict(t *testing.T) {
	onBoth(t, func(p *puppet) {
		require.True(p.t, p.append(1, 1, 200, 1))
		p.term = 3
		require.True(p.t, p.install(150))
		require.ErrorIs(p.t, p.c.groups[follower].storage.log.GetLog(149, &raft.Log{}), raft.ErrLogNotFound, "nobody may be sent it")
		require.True(p.t, p.append(150, 3, 151, 151))

		p.requireApplied(151)
		p.restart(nil)
		require.True(p.t, p.append(151, 3, 152, 152))

		p.requireApplied(152)
	})
}

// The same, if the follower crashes when it has the snapshot, and the entries that were replaced are still in its log.
func TestCrashBeforeASnapshotHasReplacedTheLog(t *testing.T) {
	onBoth(t, func(p *puppet) {
		require.True(p.t, p.append(1, 1, 200, 1))
		p.term = 3
		p.restart(func(stored raft.SnapshotStore) { p.save(150, stored) })
		require.True(p.t, p.append(150, 3, 151, 151))
		p.requireApplied(151)
	})
}

// What follows a snapshot in the log is replaced where the next leader has other entries.
func TestEntriesBehindASnapshotAreReplaced(t *testing.T) {
	onBoth(t, func(p *puppet) {
		require.True(p.t, p.install(150))
		require.True(p.t, p.append(150, 2, 152, 150))
		p.term = 3
		require.True(p.t, p.append(150, 2, 151, 151))
		p.requireApplied(151)
	})
}

// A snapshot that this replica takes itself counts for nothing if a newer one is installed while it is written.
func TestOwnSnapshotIsOutrun(t *testing.T) {
	t.Parallel()

	s, err := openSnapshots(newFullDisk(), "data", slog.New(slog.DiscardHandler))
	require.NoError(t, err)

	create := func(index uint64) raft.SnapshotSink {
		sink, err := s.Create(raft.SnapshotVersionMax, index, 2, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		return sink
	}

	b := &snapshotBase{}
	own := create(120)
	installed := create(150)
	require.NoError(t, b.advance(entryID{150, 2}, installed))
	require.ErrorIs(t, b.advance(entryID{120, 2}, own), errSuperseded)

	all, err := s.List()
	require.NoError(t, err)
	require.Len(t, all, 1)
	require.EqualValues(t, 150, all[0].Index)
	require.Equal(t, entryID{150, 2}, b.get())
}

// Connections that were used at the same time do not all stay: they have large buffers.
func TestOneIdleConnectionIsKept(t *testing.T) {
	lead(t, false, func(p *puppet) {
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() { p.append(0, 0, 0, 0) })
		}
		all.Wait()
		synctest.Wait() // the follower briefly dials its leader when a connection ends

		kept := 0
		p.trans.stream.conns.Range(func(_, _ any) bool {
			kept++
			return true
		})
		require.Equal(t, 1, kept)
	})
}

// The leader has started from an older copy of its directory, and has written other entries since.
func TestALeaderThatLacksTheSnapshotEndsTheReplica(t *testing.T) {
	onBoth(t, func(p *puppet) {
		require.True(p.t, p.append(1, 1, 200, 1))
		p.term = 4
		require.True(p.t, p.append(200, 2, 200, 1))

		p.term = 2
		p.restart(func(stored raft.SnapshotStore) { p.save(150, stored) })

		send := func(term uint64) error {
			args := &raft.AppendEntriesRequest{
				RPCHeader:    p.header(),
				Term:         term,
				PrevLogEntry: 99,
				PrevLogTerm:  2,
				Entries:      []*raft.Log{{Index: 100, Term: term, Type: raft.LogNoop}},
			}

			id, addr := p.to()
			return p.trans.NetworkTransport.AppendEntries(id, addr, args, &raft.AppendEntriesResponse{})
		}
		require.NoError(p.t, send(3), "a deposed leader proves nothing")
		require.Error(p.t, send(5))
		require.ErrorAs(p.t, p.c.groups[follower].fsmAdapter.failure(), new(*MixedCopies))
	})
}
