package grains

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"os"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bench/internal/grains/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// Events go to 1,000 subscribed grains on three silos, and to a bare consumer of JetStream on the same server, which syncs each
// event. That consumer is durable, has the client's defaults, and acknowledges each event without waiting for an answer. The two
// take turns, and a ratio is the median of the rounds' ratios. There are three loads:
//
//   - Lone: an event is published when the one before has arrived. Both times count from the start of the publish.
//   - Steady: 256 publishers, from the first publish to the last arrival. The server's syncs bound both sides.
//   - Backlog: a new cluster, or a new consumer, gets all that the other loads have stored. Only the receiver bounds that.
const listeners = 1000

// publishing publishes the present time to a key.
type publishing func(ctx context.Context, key int) error

// side has the figures of grains or of the bare consumer, one for each round. Times are medians, in nanoseconds.
type side struct {
	stored           int // events
	publish, arrival []float64
	steady, delay    []float64
	backlog          []float64
}

// events measures the delivery of events.
func (r run) events(ctx context.Context) error {
	url, js, stop, err := r.bareStream(ctx)
	if err != nil {
		return err
	}
	defer stop()

	var own, bare side
	if err := r.live(ctx, url, js, &own, &bare); err != nil {
		return err
	}

	singly := side{stored: own.stored}
	for round := range r.rounds {
		if usual := os.Getenv(tuning.Variable); tuning.Set(usual+" SeriesTime=0") == nil { // only with the build tag faults
			if err := errors.Join(singly.backlogOfGrains(ctx, url), tuning.Set(usual)); err != nil {
				return err
			}
		}

		if err := errors.Join(own.backlogOfGrains(ctx, url), bare.backlogOfConsumer(ctx, url, fmt.Sprint("backlog-", round))); err != nil {
			return err
		}
	}

	r.Say("events: measured, with backlogs of %d for grains and %d for the consumer", own.stored, bare.stored)
	r.AtLeast("events to grains ÷ a bare consumer, steady", stats.Ratio(own.steady, bare.steady), 0.5)
	r.AtLeast("events to grains ÷ a bare consumer, of a backlog", stats.Ratio(own.backlog, bare.backlog), 0.5)
	r.AtMost("a lone event's arrival ÷ its publish", stats.Ratio(own.arrival, own.publish), 3)

	if len(singly.backlog) > 0 {
		r.AtLeast("a backlog with series ÷ without", stats.Ratio(own.backlog, singly.backlog), 1.05)
	}

	row := func(name string, show func(float64) string, own, bare []float64) report.Row {
		return report.Row{name, show(stats.Median(own)), show(stats.Median(bare))}
	}
	r.Sections = append(r.Sections, &report.Section{
		Title: fmt.Sprintf("events of %d keys, on a server that syncs each", listeners), Columns: report.Row{"", "grains", "bare consumer"},
		Rows: []report.Row{
			row("steady, a second", report.Number, own.steady, bare.steady),
			row("steady, from publish to arrival", report.Nanos, own.delay, bare.delay),
			row("of a backlog, a second", report.Number, own.backlog, bare.backlog),
			row("a lone publish", report.Nanos, own.publish, bare.publish),
			row("from its start to the arrival", report.Nanos, own.arrival, bare.arrival),
		},
	})

	return nil
}

// live measures the lone and the steady load.
func (r run) live(ctx context.Context, url string, js jetstream.JetStream, own, bare *side) (err error) {
	c, err := start(ctx, natsstream.New(natsstream.Config{URL: url}))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	stop, err := consume(ctx, url, "live")
	if err != nil {
		return err
	}
	defer stop()

	toGrain := func(ctx context.Context, key int) error {
		return clocks.Beats.At(c.Silos[key%len(c.Silos)], int64(key)).Publish(ctx, time.Now().UnixNano())
	}
	toConsumer := func(ctx context.Context, key int) error {
		_, err := js.Publish(ctx, fmt.Sprint("bare.", key), binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())))
		return err
	}

	for range r.rounds {
		if err := errors.Join(own.load(ctx, r.round, toGrain), bare.load(ctx, r.round, toConsumer)); err != nil {
			return err
		}
		if err := errors.Join(own.lone(ctx, r.round/10, toGrain), bare.lone(ctx, r.round/10, toConsumer)); err != nil {
			return err
		}
	}

	return nil
}

// load is a round of the steady load.
func (s *side) load(ctx context.Context, d time.Duration, publish publishing) error {
	var sent atomic.Int64
	began := time.Now()
	if _, err := rate(ctx, publishers, d, func(ctx context.Context, _ int) error { return publish(ctx, int(sent.Add(1)%listeners)) }); err != nil {
		return err
	}

	delays, err := clocks.Heard.Take(ctx, int(sent.Load()))
	if err != nil {
		return err
	}

	s.steady = append(s.steady, float64(len(delays))/time.Since(began).Seconds())
	s.stored, s.delay = s.stored+len(delays), append(s.delay, stats.Median(delays))
	return nil
}

// lone is a round of lone events.
func (s *side) lone(ctx context.Context, d time.Duration, publish publishing) error {
	var took, delays []float64
	for end := time.Now().Add(d); len(took) == 0 || time.Now().Before(end); s.stored++ {
		began := time.Now()
		if err := publish(ctx, s.stored%listeners); err != nil {
			return err
		}

		took = append(took, float64(time.Since(began)))
		delay, err := clocks.Heard.Take(ctx, 1)
		if err != nil {
			return err
		}

		delays = append(delays, delay...)
	}

	s.publish, s.arrival = append(s.publish, stats.Median(took)), append(s.arrival, stats.Median(delays))
	return nil
}

func (s *side) backlogOfGrains(ctx context.Context, url string) (err error) {
	open := make(chan struct{})
	c, err := start(ctx, gated{natsstream.New(natsstream.Config{URL: url}), open})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	for key := range int64(listeners) { // all slots are served, and the grains are in memory, as in the other loads
		if err := clocks.GetListener(c.Silos[0], key).Listen(ctx); err != nil {
			return err
		}
	}

	began := time.Now()
	close(open)
	return s.drain(ctx, began)
}

func (s *side) backlogOfConsumer(ctx context.Context, url, name string) error {
	began := time.Now()
	stop, err := consume(ctx, url, name)
	if err != nil {
		return err
	}
	defer stop()

	return s.drain(ctx, began)
}

// drain waits for all that is stored.
func (s *side) drain(ctx context.Context, began time.Time) error {
	_, err := clocks.Heard.Take(ctx, s.stored)
	s.backlog = append(s.backlog, float64(s.stored)/time.Since(began).Seconds())
	return err
}

// consume starts a bare consumer, on a connection of its own. It does with an event what a listener does.
func consume(ctx context.Context, url, name string) (stop func(), err error) {
	conn, err := nats.Connect(url)
	if err != nil {
		return nil, err
	}

	defer func() {
		if err != nil {
			conn.Close()
		}
	}()

	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}

	c, err := js.CreateConsumer(ctx, "bare", jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		return nil, err
	}

	running, err := c.Consume(func(m jetstream.Msg) {
		clocks.Heard.Add(int64(binary.BigEndian.Uint64(m.Data())))
		_ = m.Ack() // it fails only without a connection, and then events are missed
	})

	return func() {
		running.Stop()
		conn.Close()
	}, err
}

// gated is a provider whose readers wait until open is closed, so that the start of the silos is not measured.
type gated struct {
	wire.EventProvider
	open <-chan struct{}
}

func (g gated) Open(at wire.EventSite) (wire.EventLog, error) {
	log, err := g.EventProvider.Open(at)
	return gatedLog{log, g.open}, err
}

type gatedLog struct {
	wire.EventLog
	open <-chan struct{}
}

func (g gatedLog) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	select {
	case <-g.open:
	case <-ctx.Done():
	}
	return g.EventLog.Read(ctx, q)
}
