package consensus

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// slowLink is a Guard that lets bytes through at a rate, in bytes a second.
type slowLink int

type slowConn struct {
	net.Conn
	rate int
}

func (s slowLink) Dial(c net.Conn, _, _ string) (net.Conn, error) { return slowConn{c, int(s)}, nil }
func (s slowLink) Accept(c net.Conn) (net.Conn, error)            { return slowConn{c, int(s)}, nil }

func (c slowConn) Write(b []byte) (int, error) {
	if len(b) > 2<<10 { // heartbeats overtake
		time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(c.rate))
	}
	return c.Conn.Write(b)
}

// A replica that is far behind catches up over a slow link: what it lacks takes several times what one request may.
func TestCatchingUpOverASlowLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const heartbeat, rate, entries, size = 100 * time.Millisecond, 4 << 20, 100, 64 << 10
		c := newTrio(t, 3, func(cfg *Config) {
			cfg.Guard = slowLink(rate)
			cfg.Heartbeat = heartbeat
			cfg.Election = 10 * heartbeat
		})

		l := c.leader()
		away := (l + 1) % 3
		c.kill(away)

		for range entries {
			c.propose(l, string(make([]byte, size)))
		}

		c.start(away)
		require.NoError(t, c.groups[away].WaitApplied(within(t, patienceOfTests), entries))
	})
}

func TestRequestsAreCutByBytes(t *testing.T) {
	t.Parallel()
	request := func(sizes ...int) *raft.AppendEntriesRequest {
		r := &raft.AppendEntriesRequest{}
		for i, n := range sizes {
			r.Entries = append(r.Entries, &raft.Log{Index: uint64(i + 1), Data: make([]byte, n)})
		}
		return r
	}

	for _, c := range []struct {
		sizes []int
		left  int
	}{
		{nil, 0},
		{[]int{10, 10, 10}, 3},
		{[]int{4 * maxAppendBytes, 10}, 1},
		{[]int{10, 4 * maxAppendBytes, 10}, 1},
		{[]int{maxAppendBytes / 2, maxAppendBytes / 2, 1}, 2},
	} {
		r := request(c.sizes...)
		trimRequest(r)
		require.Len(t, r.Entries, c.left, "%v", c.sizes)
	}
}

// pipelineTo returns a pipeline to a follower that always gives the same answer.
func pipelineTo(t *testing.T, answer raft.AppendEntriesResponse) *pipeline {
	follower, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, time.Second, io.Discard)
	require.NoError(t, err)
	t.Cleanup(func() { _ = follower.Close() })

	go func() {
		for call := range follower.Consumer() {
			call.Respond(&answer, nil)
		}
	}()

	leader, err := raft.NewTCPTransportWithConfig("127.0.0.1:0", nil, &raft.NetworkTransportConfig{
		Timeout: time.Minute, MaxRPCsInFlight: maxDistantRequests, ServerAddressProvider: onlyPeer(follower.LocalAddr()),
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = leader.Close() })
	p, err := (&transport{NetworkTransport: leader}).AppendEntriesPipeline("f", follower.LocalAddr())
	require.NoError(t, err)

	return p.(*pipeline)
}

// sendMany sends more requests than a pipeline has capacity for.
func sendMany(p *pipeline) error {
	for range 1000 {
		if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, new(raft.AppendEntriesResponse)); err != nil {
			return err
		}
	}

	return nil
}

// A leader that learns of a newer term while it sends stops sending, and can be closed. Raft takes no answers from then
// on, and waits for them before it sends more.
func TestASenderIsNotLeftWaiting(t *testing.T) {
	t.Parallel()

	p := pipelineTo(t, raft.AppendEntriesResponse{Term: 2})
	stopped := make(chan error, 1)
	go func() { stopped <- sendMany(p) }()
	require.EqualValues(t, 2, (<-p.Consumer()).Response().Term) // raft takes this one, and no other

	select {
	case err := <-stopped:
		require.NoError(t, err)
	case <-time.After(10 * time.Second):
		t.Fatal("it waits for room that nobody makes")
	}
}

func TestARequestThatCannotBeSentEndsThePipelineByItsAnswer(t *testing.T) {
	t.Parallel()

	p := pipelineTo(t, raft.AppendEntriesResponse{Term: 1, Success: true})
	require.NoError(t, p.AppendPipeline.Close())
	require.NoError(t, sendMany(p), "raft would read the follower's address without its lock")
	answer := <-p.Consumer()
	require.Error(t, answer.Error())
	require.False(t, answer.Response().Success)

	<-p.closed
}

// A new leader reads the end of its log, is delayed while its first entry commits, and then reads the commit index.
func TestAFollowerCommitsNoEntryThatWasNotCompared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		l := c.leader()
		c.propose(l, "a")
		old, next := c.groups[l], c.groups[(l+1)%3]
		end, term := old.raft.LastIndex(), old.raft.CurrentTerm()
		c.net.Isolate(c.servers[l].Addr)
		_, err := old.Submit([]byte("lost"))
		require.NoError(t, err)

		synctest.Wait()
		require.Equal(t, end+1, old.raft.LastIndex())

		request := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(next.cfg.Self.ID), Addr: []byte(next.cfg.Self.Addr)},
			Term:      term + 1, PrevLogEntry: end, PrevLogTerm: term, LeaderCommitIndex: end + 1,
		}

		trimRequest(request)
		answers := make(chan raft.RPCResponse, 1)
		old.transport.deliver(raft.RPC{Command: request, RespChan: answers})
		require.True(t, (<-answers).Response.(*raft.AppendEntriesResponse).Success)

		synctest.Wait()
		require.Equal(t, []string{"a"}, c.fsms[l].all())
	})
}
