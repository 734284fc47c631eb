package natsstream_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// past is a server of which a copy can be taken and put back, and a ledger with one record.
type past struct {
	t           *testing.T
	port        int
	dir, copied string
	server      *server.Server

	mu     sync.Mutex
	note   []byte
	writes int
}

func newPast(t *testing.T) *past {
	t.Parallel()

	port, release, err := porttest.Reserve(1)
	require.NoError(t, err)
	t.Cleanup(release)
	p := &past{t: t, port: port, dir: t.TempDir(), copied: filepath.Join(t.TempDir(), "copy")}
	p.restart(func() {})

	return p
}

func (p *past) restart(between func()) {
	if p.server != nil {
		p.server.Shutdown()
		p.server.WaitForShutdown()
	}

	between()
	p.server = brokerWith(p.t, func(o *server.Options) {
		o.Port = p.port
		o.StoreDir = p.dir
	})
}

func (p *past) copy() {
	p.restart(func() { require.NoError(p.t, os.CopyFS(p.copied, os.DirFS(p.dir))) })
}
func (p *past) putBack() { p.restart(func() { p.dir = p.copied }) }

// Open implements wire.EventNotes.
func (p *past) Open(context.Context, wire.ID) ([]byte, func(context.Context, []byte) error, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	seen := p.writes
	return p.note, func(_ context.Context, b []byte) error {
		p.mu.Lock()
		defer p.mu.Unlock()

		if p.writes != seen {
			return errors.New("somebody else was faster")
		}

		p.writes++
		seen = p.writes
		p.note = b

		return nil
	}, nil
}

// noted waits until the ledger knows of a position, which is a sequence too.
func (p *past) noted(position uint64) {
	require.Eventually(p.t, func() bool {
		note, _, _ := p.Open(p.t.Context(), wire.ID{})
		return strings.Contains(string(note), fmt.Sprint(`"seq":`, position))
	}, time.Minute, 50*time.Millisecond)
}

func (p *past) silo(cluster string) wire.EventLog {
	log, err := natsstream.New(natsstream.Config{URL: p.server.ClientURL()}).Open(wire.EventSite{
		Cluster: cluster, Notes: p, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(p.t, err)
	p.t.Cleanup(func() { require.NoError(p.t, log.Close(context.Background())) })

	return log
}

// foreign has another program publish, which knows nothing of the past.
func (p *past) foreign(events int) {
	conn, err := nats.Connect(p.server.ClientURL())
	require.NoError(p.t, err)
	defer conn.Close()

	for range events {
		_, err := conn.Request("streams.s.%", []byte("new"), 20*time.Second)
		require.NoError(p.t, err)
	}
}

func healthWarnings(log wire.EventLog) (all string) {
	var f wire.Findings
	log.(interface{ Examine(*wire.Findings) }).Examine(&f)

	for _, t := range f.Troubles {
		all += t.What + ": " + t.Cause + "\n"
	}

	return all
}

// All silos are down while the server goes back, and takes more new events than it has lost.
func TestAStreamThatHasGoneBackSkipsNoEvent(t *testing.T) {
	p := newPast(t)
	before := p.silo("c")
	kept := fill(t, before, 3, 1)
	p.copy()
	lost := fill(t, before, 3, 2)
	p.noted(lost)
	require.Empty(t, healthWarnings(before), "a restart is not a loss")
	require.NoError(t, before.Close(t.Context()))

	p.putBack()
	p.foreign(5)

	one, other := p.silo("c"), p.silo("c")
	fresh := take(t, one, wire.EventQuery{Stream: "s", After: lost}, 5)
	require.Len(t, fresh, 5)
	require.Greater(t, fresh[0].Position, lost)

	all := take(t, other, wire.EventQuery{Stream: "s"}, 8)
	require.Equal(t, kept, all[2].Position)
	require.Equal(t, fresh, all[3:])
	require.Equal(t, fresh[4].Position+1, fill(t, other, 1, 3))
	require.Equal(t, fresh[3:], take(t, other, wire.EventQuery{Stream: "s", After: fresh[2].Position}, 2))
	require.Contains(t, healthWarnings(other), fmt.Sprintf("than the cluster expects: it lacks the events after position %d, up to %d", kept, lost))
}

// The server loses events that the ledger does not know of yet, as after a crash without sync_interval always.
func TestAReaderOutlastsAStreamThatGoesBack(t *testing.T) {
	p := newPast(t)
	log := p.silo("c")
	kept := fill(t, log, 1, 1)
	p.copy()
	lost := fill(t, log, 2, 2)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	next, stop := iter.Pull2(log.Read(ctx, wire.EventQuery{Stream: "s", After: kept}))
	defer stop()

	next()
	e, _, _ := next()
	require.Equal(t, lost, e.Position)

	p.putBack()
	p.foreign(1)
	e, _, _ = next()
	require.Equal(t, "new", string(e.Data))
	require.Greater(t, e.Position, lost)
}

// Earlier releases have noted only how far events were delivered.
func TestDeliveryFromBeyondAStreamsEnd(t *testing.T) {
	p := newPast(t)
	log := p.silo("c")
	delivered := fill(t, log, 1, 1) + 10
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	go func() {
		for ctx.Err() == nil && healthWarnings(log) == "" {
			<-time.After(10 * time.Millisecond)
		}
		_, _ = log.Append(ctx, "s", wire.Event{Data: []byte("new")})
	}()

	all := take(t, log, wire.EventQuery{Stream: "s", Part: stream.Part(""), After: delivered}, 1)
	require.Len(t, all, 1)
	require.Equal(t, "new", string(all[0].Data))
}

func TestPositionsSkipInARestoredCluster(t *testing.T) {
	p := newPast(t)
	original := p.silo("original")
	last := fill(t, original, 2, 1)
	p.noted(last)
	require.NoError(t, original.Close(t.Context()))
	restored := p.silo("restored")
	next := fill(t, restored, 1, 1)
	require.Greater(t, next, last+1<<32)
	all := take(t, restored, wire.EventQuery{Stream: "s", After: last - 1}, 2)
	require.Equal(t, []uint64{last, next}, []uint64{all[0].Position, all[1].Position})
	require.Empty(t, healthWarnings(restored))

	p.restart(func() { p.dir = t.TempDir() })
	again := p.silo("restored")
	require.Greater(t, fill(t, again, 1, 1), next)
	require.Contains(t, healthWarnings(again), "it was made anew")
}

// The servers of another cluster get the address of this one's.
func TestTheStreamOfAnotherClusterIsRefused(t *testing.T) {
	p := newPast(t)
	own := p.silo("own")
	p.noted(fill(t, own, 1, 1))
	elsewhere := &past{t: t, port: server.RANDOM_PORT, dir: t.TempDir()}
	elsewhere.restart(func() {})
	other := elsewhere.silo("other")
	fill(t, other, 1, 1)
	require.Empty(t, healthWarnings(other))

	// A new cluster cannot tell whether the maker is gone.
	newcomer := (&past{t: t, server: elsewhere.server}).silo("new")
	fill(t, newcomer, 1, 1)
	require.Contains(t, healthWarnings(newcomer), "another cluster has made the stream")

	elsewhere.server.Shutdown()
	elsewhere.server.WaitForShutdown()
	p.restart(func() { p.dir = elsewhere.dir })
	for _, log := range []wire.EventLog{own, p.silo("own")} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := log.Append(ctx, "s", wire.Event{})
		require.ErrorContains(t, err, "another cluster has made it")
		for _, err = range log.Read(ctx, wire.EventQuery{Stream: "s"}) {
			break
		}
		require.ErrorContains(t, err, "another cluster has made it")
	}
}

// A partition has had five events more than the ledger's note says. The stream has lost them, and has two new ones.
func TestAStreamThatHasPartlyGrownBack(t *testing.T) {
	p := newPast(t)
	before := p.silo("c")
	noted := fill(t, before, 1, 1)
	p.noted(noted)
	require.NoError(t, before.Close(t.Context()))
	p.foreign(2)
	require.Len(t, take(t, p.silo("c"), wire.EventQuery{Stream: "s", Part: stream.Part(""), After: noted + 5}, 2), 2)
}

// earlierReleasesRead makes the check with which their silos begin to use a stream.
func (p *past) earlierReleasesRead() bool {
	conn, err := nats.Connect(p.server.ClientURL())
	require.NoError(p.t, err)
	defer conn.Close()

	js, err := conn.JetStream()
	require.NoError(p.t, err)
	info, err := js.StreamInfo("streams_s")
	require.NoError(p.t, err)
	return *info.Config.SubjectTransform == nats.SubjectTransformConfig{Source: "streams.s.*", Destination: "streams.s.{{partition(16,1)}}.{{wildcard(1)}}"}
}

// A silo of an earlier release would skip all events after a shift. It finds a stream that it does not use.
func TestEarlierReleasesRefuseAStreamWhosePositionsSkip(t *testing.T) {
	p := newPast(t)
	original := p.silo("original")
	last := fill(t, original, 1, 1)
	p.noted(last)
	require.NoError(t, original.Close(t.Context()))
	require.True(t, p.earlierReleasesRead())

	restored := p.silo("restored")
	next := fill(t, restored, 1, 1)
	require.False(t, p.earlierReleasesRead())
	require.Equal(t, next, take(t, p.silo("restored"), wire.EventQuery{Stream: "s", Part: stream.Part(""), After: last}, 1)[0].Position)

	p.restart(func() { p.dir = t.TempDir() })
	fill(t, p.silo("restored"), 1, 1)
	require.False(t, p.earlierReleasesRead(), "the stream was recreated, and the shift stays")
}

// The ledger knows nothing of the lost events, but a subscriber has had them.
func TestAReaderKnowsFromWhereOnEventsAreNew(t *testing.T) {
	p := newPast(t)
	before := p.silo("c")
	fill(t, before, 1, 1)
	p.copy()
	note, _, _ := p.Open(t.Context(), wire.ID{})
	fill(t, before, 2, 2)
	newest := take(t, before, wire.EventQuery{Stream: "s"}, 3)[2]
	require.NoError(t, before.Close(t.Context()))

	p.putBack()
	p.note = note
	p.foreign(3)
	fresh := take(t, p.silo("c"), wire.EventQuery{Stream: "s", After: newest.Position, Newest: newest.Position, NewestTime: newest.Time}, 3)
	require.Len(t, fresh, 3)
}
