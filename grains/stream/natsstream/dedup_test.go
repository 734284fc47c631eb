package natsstream_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Message IDs that a header writes alike, and one message ID under two keys, are those of different events.
func TestNoTwoEventsAreTakenForOne(t *testing.T) {
	t.Parallel()
	for name, log := range map[string]wire.EventLog{
		"memory": open(t, stream.NewMemory()), "JetStream": siloAt(t, broker(t), true), "JetStream while the silo starts": siloAt(t, broker(t), false),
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

// siloAt opens the log of a silo that serves, or still starts.
func siloAt(t *testing.T, s *server.Server, serves bool) wire.EventLog {
	site := wire.EventSite{Logger: slog.New(slog.DiscardHandler), Upgraded: func() (bool, bool) { return serves, serves }}
	log, err := natsstream.New(natsstream.Config{URL: s.ClientURL()}).Open(site)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close(context.Background())) })
	return log
}

// The repeating silo has not seen the first copy.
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

// Silos of an earlier release have stored an event, and have all stopped. It is repeated.
func TestANameCountsBetweenReleases(t *testing.T) {
	t.Parallel()

	s := broker(t)
	starting, serving := siloAt(t, s, false), siloAt(t, s, true)
	_, err := starting.Append(t.Context(), "s", wire.Event{Key: "k"}) // it makes the stream
	require.NoError(t, err)
	conn, err := nats.Connect(s.ClientURL())
	require.NoError(t, err)
	defer conn.Close()

	js, err := conn.JetStream()
	require.NoError(t, err)

	for id, header := range map[string]string{"17": "17", "a%2Fb": "a%2Fb", "a b": "a%20b", "50%": "50%"} { // as earlier releases write them
		old, err := js.Publish("streams.s.k", nil, nats.MsgId("old"+header))
		require.NoError(t, err)

		for _, log := range []wire.EventLog{starting, serving} {
			at, err := log.Append(t.Context(), "s", wire.Event{Key: "k", ID: "old" + id})
			require.NoError(t, err)
			require.Equal(t, old.Sequence, at, id)
		}
	}
}

func TestANameCountsOnlyWithinTheWindow(t *testing.T) {
	t.Parallel()
	for _, serves := range []bool{false, true} {
		log := siloAt(t, brokerWith(t, func(o *server.Options) { o.JetStreamLimits.Duplicates = forgetful }), serves)
		first, err := log.Append(t.Context(), "s", wire.Event{ID: "tick"})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			at, err := log.Append(t.Context(), "s", wire.Event{ID: "tick"})
			return err == nil && at > first
		}, 20*time.Second, forgetful/4)
	}
}

// forgetful is a server that remembers message IDs for a moment only.
const forgetful = 200 * time.Millisecond

// outage is a network that fails once, just after it has carried a text, for longer than the server remembers message IDs.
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
