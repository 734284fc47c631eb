package natsstream_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Names that a header writes alike, and one name under two keys, are those of different events.
func TestNoTwoEventsAreTakenForOne(t *testing.T) {
	t.Parallel()
	for name, log := range map[string]wire.EventLog{
		"memory": open(t, stream.NewMemory()), "JetStream": siloAt(t, broker(t), true), "JetStream in an upgrade": siloAt(t, broker(t), false),
	} {
		seen := map[uint64]string{}
		for round := range 2 {
			for _, key := range []string{"a", "b", ""} {
				for _, id := range []string{"a b", "a%20b", "a%2520b", "%", "%25", "a", "a a", "é", "%C3%A9", "50%"} {
					at, err := log.Append(t.Context(), "s", wire.Event{Key: key, ID: id})
					require.NoError(t, err)
					if round == 0 {
						require.Empty(t, seen[at], "%s: %q of %q", name, id, key)
						seen[at] = key + "/" + id
					}
					require.Equal(t, key+"/"+id, seen[at], name)
				}
			}
		}
	}
}

// siloAt opens the log of a silo whose cluster has been upgraded, or still has a silo of an earlier release.
func siloAt(t *testing.T, s *server.Server, upgraded bool) wire.EventLog {
	site := wire.EventSite{Logger: slog.New(slog.DiscardHandler), Upgraded: func() (bool, bool) { return upgraded, true }}
	log, err := natsstream.New(natsstream.Config{URL: s.ClientURL()}).Open(site)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close(context.Background())) })
	return log
}

// The repeating silo has not seen the first copy, and the server does not know the name that this silo would use.
func TestANameCountsOnAllSilos(t *testing.T) {
	t.Parallel()
	s := broker(t)
	silos := []wire.EventLog{siloAt(t, s, false), siloAt(t, s, false), siloAt(t, s, true), siloAt(t, s, true)}
	seen := map[uint64]bool{}
	for i, first := range silos {
		for _, key := range []string{"a", "b"} {
			e := wire.Event{Key: key, ID: fmt.Sprint("order-", i)}
			at, err := first.Append(t.Context(), "s", e)
			require.NoError(t, err)
			require.False(t, seen[at])
			seen[at] = true
			for j, other := range silos {
				again, err := other.Append(t.Context(), "s", e)
				require.NoError(t, err)
				require.Equal(t, at, again, "silo %d repeats the event of key %s of silo %d", j, key, i)
			}
		}
	}
}

// A silo that starts does not know which name the others use. They may have ceased long ago to look for the plain one.
func TestANamedEventWaitsUntilTheSiloKnowsItsCluster(t *testing.T) {
	t.Parallel()
	s := broker(t)
	var known atomic.Bool
	site := wire.EventSite{Logger: slog.New(slog.DiscardHandler), Upgraded: func() (bool, bool) { k := known.Load(); return k, k }}
	log, err := natsstream.New(natsstream.Config{URL: s.ClientURL()}).Open(site)
	require.NoError(t, err)
	defer log.Close(t.Context())
	_, err = log.Append(t.Context(), "s", wire.Event{Key: "k", ID: "of a block", Unique: true})
	require.NoError(t, err, "it has one name only")

	e := wire.Event{Key: "k", ID: "17"}
	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err = log.Append(short, "s", e)
	require.ErrorIs(t, err, wire.ErrNotExecuted)

	time.AfterFunc(50*time.Millisecond, func() { known.Store(true) })
	_, err = log.Append(t.Context(), "s", e)
	require.NoError(t, err)
	require.Equal(t, "17 k", take(t, log, wire.EventQuery{Stream: "s", Key: "k"}, 2)[1].ID)
}

// records is the ledger's notes.
type records struct{ byID sync.Map }

func (r *records) Open(ctx context.Context, id wire.ID) ([]byte, func(context.Context, []byte) error, error) {
	record, _ := r.byID.LoadOrStore(id, &past{})
	return record.(*past).Open(ctx, id)
}

// One silo has seen that the upgrade is over, and the other sees it a second later.
func TestANameCountsAtTheEndOfAnUpgrade(t *testing.T) {
	t.Parallel()
	for first, name := range []string{"the late silo has published", "the early silo has published"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, notes := broker(t), &records{}
			var upgraded [2]atomic.Bool
			var silos [2]wire.EventLog
			upgraded[1].Store(true)
			for i := range silos {
				site := wire.EventSite{Logger: slog.New(slog.DiscardHandler), Notes: notes, Upgraded: func() (bool, bool) { return upgraded[i].Load(), true }}
				log, err := natsstream.New(natsstream.Config{URL: s.ClientURL()}).Open(site)
				require.NoError(t, err)
				defer log.Close(t.Context())
				silos[i] = log
			}
			_, err := silos[first].Append(t.Context(), "s", wire.Event{Key: "k", ID: "first"})
			require.NoError(t, err)

			time.AfterFunc(time.Second, func() { upgraded[0].Store(true) })
			var at [2][30]uint64
			var calls sync.WaitGroup
			for n := range at[0] {
				for i, log := range silos {
					calls.Go(func() {
						var err error
						at[i][n], err = log.Append(t.Context(), "s", wire.Event{Key: fmt.Sprint("k", n), ID: fmt.Sprint("order-", n)})
						assert.NoError(t, err)
					})
				}
			}
			calls.Wait()
			require.Equal(t, at[0], at[1])
		})
	}
}

// namer is a silo that shares a ledger with others, and sees for itself whether the upgrade is over.
type namer struct {
	wire.EventLog
	upgraded atomic.Bool
}

func newNamer(t *testing.T, s *server.Server, notes wire.EventNotes, upgraded bool) *namer {
	n := &namer{}
	n.upgraded.Store(upgraded)
	site := wire.EventSite{Logger: slog.New(slog.DiscardHandler), Notes: notes, Upgraded: func() (bool, bool) { return n.upgraded.Load(), true }}
	var err error
	n.EventLog, err = natsstream.New(natsstream.Config{URL: s.ClientURL()}).Open(site)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close(context.Background())) })
	return n
}

// stores says whether the silo publishes a named event within half a second.
func (n *namer) stores(id string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	_, err := n.Append(ctx, "s", wire.Event{Key: "k", ID: id})
	return err == nil
}

// A silo of an earlier release joins an upgraded cluster, and goes again. One silo publishes nothing meanwhile.
func TestSilosAgreeEachTimeTheNamingChanges(t *testing.T) {
	t.Parallel()
	s, notes := broker(t), &records{}
	idle, busy := newNamer(t, s, notes, true), newNamer(t, s, notes, true)
	_, err := idle.Append(t.Context(), "s", wire.Event{Key: "k", ID: "before"})
	require.NoError(t, err)

	idle.upgraded.Store(false)
	require.NoError(t, idle.EventLog.(wire.Pinger).Ping(t.Context()))
	busy.upgraded.Store(false)
	require.Eventually(t, func() bool { return busy.stores("meanwhile") }, 30*time.Second, time.Millisecond, "no caller waits five seconds")

	idle.upgraded.Store(true)
	require.False(t, idle.stores("after"), "the other silo still uses plain names")
}

// A silo has run for long, and has not seen yet that one of an earlier release has joined. Another has.
func TestASiloThatIsBehindDoesNotOverruleTheNaming(t *testing.T) {
	t.Parallel()
	s, notes := broker(t), &records{}
	behind, ahead := newNamer(t, s, notes, true), newNamer(t, s, notes, false)
	require.NoError(t, behind.EventLog.(wire.Pinger).Ping(t.Context()))
	at, err := ahead.Append(t.Context(), "s", wire.Event{Key: "k", ID: "17"})
	require.NoError(t, err)
	record, _ := notes.byID.Load(wire.NewID("martinelli.streams", "timeline/streams_s"))
	record.(*past).t = t
	record.(*past).noted(at) // which takes five seconds
	require.False(t, behind.stores("18"))
}

func TestANameCountsBetweenReleases(t *testing.T) {
	t.Parallel()
	s := broker(t)
	mixed, upgraded := siloAt(t, s, false), siloAt(t, s, true)
	conn, err := nats.Connect(s.ClientURL())
	require.NoError(t, err)
	defer conn.Close()
	js, err := conn.JetStream()
	require.NoError(t, err)
	for id, header := range map[string]string{"17": "17", "a%2Fb": "a%2Fb", "a b": "a%20b", "50%": "50%"} { // as earlier releases write them
		at, err := mixed.Append(t.Context(), "s", wire.Event{Key: "k", ID: "new" + id})
		require.NoError(t, err)
		old, err := js.Publish("streams.s.k", nil, nats.MsgId("new"+header))
		require.NoError(t, err)
		require.Equal(t, at, old.Sequence, id)

		old, err = js.Publish("streams.s.k", nil, nats.MsgId("old"+header))
		require.NoError(t, err)
		for _, log := range []wire.EventLog{mixed, upgraded} {
			at, err = log.Append(t.Context(), "s", wire.Event{Key: "k", ID: "old" + id})
			require.NoError(t, err)
			require.Equal(t, old.Sequence, at, id)
		}
	}
}

func TestANameCountsOnlyWithinTheWindow(t *testing.T) {
	t.Parallel()
	for _, upgraded := range []bool{false, true} {
		log := siloAt(t, brokerWith(t, func(o *server.Options) { o.JetStreamLimits.Duplicates = forgetful }), upgraded)
		first, err := log.Append(t.Context(), "s", wire.Event{ID: "tick"})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			at, err := log.Append(t.Context(), "s", wire.Event{ID: "tick"})
			return err == nil && at > first
		}, 20*time.Second, forgetful/4)
	}
}

// forgetful is a server that remembers names for a moment only.
const forgetful = 200 * time.Millisecond

// outage is a network that fails once, just after it has carried a text, for longer than the server remembers names.
type outage struct {
	text   string
	failed atomic.Pointer[time.Time]
}

var errDown = errors.New("the network is down")

func (o *outage) down() bool {
	at := o.failed.Load()
	return at != nil && time.Since(*at) < 5*forgetful
}

func (o *outage) Dial(network, addr string) (net.Conn, error) {
	if o.down() {
		return nil, errDown
	}
	c, err := net.Dial(network, addr)
	return line{c, o}, err
}

type line struct {
	net.Conn
	*outage
}

func (l line) Write(b []byte) (int, error) {
	if now := time.Now(); bytes.Contains(b, []byte(l.text)) {
		l.failed.CompareAndSwap(nil, &now)
	}
	return l.Conn.Write(b)
}

func (l line) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if l.down() {
		return 0, errDown
	}
	return n, err
}

func TestAnEventIsStoredOnceHoweverLongAnOutageLasts(t *testing.T) {
	t.Parallel()
	url := brokerWith(t, func(o *server.Options) { o.JetStreamLimits.Duplicates = forgetful }).ClientURL()
	log := open(t, natsstream.New(natsstream.Config{URL: url, Options: []nats.Option{nats.SetCustomDialer(&outage{text: "order 1"})}}))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	began := time.Now()
	var want []uint64
	order := func(n int, age time.Duration) wire.Event {
		return wire.Event{Key: "ghent", ID: fmt.Sprint(n), Data: fmt.Appendf(nil, "order %d", n), Age: age}
	}
	for n := range 3 {
		at, err := log.Append(ctx, "s", order(n, 0))
		require.NoError(t, err)
		want = append(want, at)
	}
	// Another silo repeats what one has left behind, and goes on.
	successor := open(t, natsstream.New(natsstream.Config{URL: url}))
	for n := range 4 {
		at, err := successor.Append(ctx, "s", order(n, time.Since(began)))
		require.NoError(t, err)
		if n < 3 {
			require.Equal(t, want[n], at)
		}
	}
	for n, e := range take(t, log, wire.EventQuery{Stream: "s", Key: "ghent"}, 4) {
		require.Equal(t, fmt.Sprint("order ", n), string(e.Data))
	}
}
