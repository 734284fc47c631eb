package natsserver

import (
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What the server set becomes as silos come and go. Letters are silos.
func TestNext(t *testing.T) {
	t.Parallel()
	list := func(s string) []string { return strings.Split(s, "")[:len(s)] }
	for name, c := range map[string]struct {
		is                     serverSet
		self, members, removed string
		want                   serverSet
	}{
		"a new cluster":          {serverSet{}, "b", "abc", "", serverSet{Epoch: 1, Servers: list("abc")}},
		"all is as it should be": {serverSet{Epoch: 1, Servers: list("abc")}, "b", "abc", "", serverSet{Epoch: 1, Servers: list("abc")}},
		"one gets company":       {serverSet{Epoch: 1, Servers: list("a")}, "c", "abc", "", serverSet{Epoch: 2, Servers: list("abc"), From: "a"}},
		"events move":            {serverSet{Epoch: 2, Servers: list("ab"), From: "a"}, "c", "abc", "", serverSet{Epoch: 2, Servers: list("ab"), From: "a"}},
		"who had them is gone":   {serverSet{Epoch: 2, Servers: list("ab"), From: "a"}, "b", "b", "a", serverSet{Epoch: 2, Servers: list("ab")}},
		"one more": {
			serverSet{Epoch: 2, Servers: list("ab"), Moved: 1},
			"c",
			"abcd",
			"",
			serverSet{Epoch: 2, Servers: list("abc"), Moved: 1, Joining: "c"},
		},
		"another waits for that": {
			serverSet{Epoch: 2, Servers: list("abc"), Joining: "c"},
			"d",
			"abcd",
			"",
			serverSet{Epoch: 2, Servers: list("abc"), Joining: "c"},
		},
		"restored, in other silos": {serverSet{Epoch: 2, Servers: list("ab"), Joining: "b"}, "c", "cd", "ab", serverSet{Epoch: 3, Servers: list("cd")}},
		"not known to be gone yet": {serverSet{Epoch: 2, Servers: list("ab")}, "c", "c", "a", serverSet{Epoch: 2, Servers: list("ab")}},
		"nobody has them to move":  {serverSet{Epoch: 1, Servers: list("a")}, "c", "bc", "", serverSet{Epoch: 1, Servers: list("a")}},
		"the others are gone":      {serverSet{Epoch: 2, Servers: list("ab")}, "a", "a", "b", serverSet{Epoch: 2, Servers: list("ab")}},
		"nobody could let it in":   {serverSet{Epoch: 2, Servers: list("abc")}, "d", "ad", "", serverSet{Epoch: 2, Servers: list("abc")}},
		"one stays alone":          {serverSet{Epoch: 1, Servers: list("a")}, "a", "a", "", serverSet{Epoch: 1, Servers: list("a")}},
	} {
		members := map[string]string{}
		for _, id := range list(c.members) {
			members[id] = "127.0.0.1:7000"
		}

		got, other := c.is.next(c.self, members, list(c.removed), false)
		require.Equal(t, c.want, got, name)
		require.Equal(t, !reflect.DeepEqual(c.is, got), other, name)
	}
}

// Old files stay until each stream is on all servers that should have it. Events may expire meanwhile.
func TestCompare(t *testing.T) {
	t.Parallel()

	has := func(events, last uint64) streamStates {
		return streamStates{"s": server.StreamState{Msgs: events, LastSeq: last}}
	}
	old := has(3, 7)
	for name, c := range map[string]struct {
		there   []streamStates
		missing string
	}{
		"all have it":             {[]streamStates{has(3, 7), has(3, 7), {}}, ""},
		"one expires events late": {[]streamStates{has(3, 7), has(4, 7)}, ""},
		"a follower lacks it":     {[]streamStates{has(3, 7), {}}, "stream s is complete on 1 of 2 silos"},
		"a follower has a part":   {[]streamStates{has(3, 7), has(2, 6)}, "stream s is complete on 1 of 2 silos"},
		"a follower has a gap":    {[]streamStates{has(3, 7), has(2, 7)}, "stream s is complete on 1 of 2 silos"},
		"it was deleted again":    {[]streamStates{{}, {}}, "stream s is complete on 0 of 2 silos"},
		"nobody answers":          {nil, "stream s is complete on 0 of 2 silos"},
	} {
		missing, _ := compareReplicas(old, c.there, map[string]int{"s": 2})
		require.Equal(t, c.missing, missing, name)
	}
}

// A server of several has to listen for clients. It lets none in, also after its routes have changed.
func TestAServerOfSeveralLetsNobodyIn(t *testing.T) {
	t.Parallel()

	port, release, err := porttest.Reserve(6)
	require.NoError(t, err)
	defer release()

	members := map[string]string{"a": fmt.Sprint("127.0.0.1:", port), "b": fmt.Sprint("127.0.0.1:", port+3)}
	s := &supervisor{dir: t.TempDir(), password: "password", ctx: t.Context(), site: wire.EventSite{
		Store: "a", Addr: members["a"], Listen: members["a"], Members: func() map[string]string { return members }, Logger: slog.New(slog.DiscardHandler),
	}}
	g := serverSet{Epoch: 1, Servers: []string{"a", "b"}}
	require.NoError(t, s.start(g))
	defer s.stop()

	for range 2 {
		require.True(t, s.local.ReadyForConnections(time.Minute))
		_, err = nats.Connect(s.local.ClientURL())
		require.ErrorIs(t, err, nats.ErrAuthorization)
		s.reroute(g, s.routes(g.Servers))
		require.NotNil(t, s.local, "the server has stopped")
	}
}

func TestABackupFailsIfExpiryOvertakesIt(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	quiet := slog.New(slog.DiscardHandler)
	s := &supervisor{dir: t.TempDir(), password: "password", ctx: ctx, site: wire.EventSite{Store: "a", Logger: quiet}}
	require.NoError(t, s.start(serverSet{Epoch: 1, Servers: []string{"a"}}))
	defer s.stop()

	conn, err := s.connect(s.local.Server, siloUser)
	require.NoError(t, err)
	defer conn.Close()

	b := &backup{conn: conn, logger: quiet}
	b.js, err = jetstream.New(conn)
	require.NoError(t, err)
	stream, err := b.js.CreateStream(ctx, jetstream.StreamConfig{Name: "s", MaxMsgs: 3})
	require.NoError(t, err)

	publish := func() {
		for range 3 {
			_, err := b.js.Publish(ctx, "s", nil)
			require.NoError(t, err)
		}
	}

	publish()
	overtaken := &copier{backup: b, stream: "s", dest: io.Discard}
	require.NoError(t, overtaken.copyEvents(ctx, 1))
	publish()
	require.ErrorContains(t, overtaken.copyEvents(ctx, 6), "expire faster than they are copied")

	require.NoError(t, stream.DeleteMsg(ctx, 5))
	require.NoError(t, (&copier{backup: b, stream: "s", dest: io.Discard}).copyEvents(ctx, 6), "the first have expired, and an operator has deleted one")

	passed := &copier{backup: b, stream: "s", dest: io.Discard, isEvents: true}
	_, err = passed.copy(ctx, 6)
	require.NoError(t, err)
	passed.stop()
	publish()
	require.NoError(t, stream.DeleteMsg(ctx, 8))
	require.NoError(t, passed.copyEvents(ctx, 9), "expiry has reached the first hole only after the copy did")

	publish()
	publish()
	require.ErrorIs(t, passed.copyEvents(ctx, 15), errExpiredDuringCopy, "later holes count too")
}
