package natsserver

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/natskv"
)

// This file keeps the states of grains in the embedded servers. Each operation waits until the silo's server is ready, opens
// or creates the key-value bucket if needed, and passes the work to package natskv.

// States returns a provider for silo.Config.States that keeps the durable state of grains in the key-value bucket "grains" of the
// silos' own servers. A save is as durable as an event. Create one Server for each silo, and give it to the silo twice:
//
//	server := natsserver.New(natsserver.Config{})
//	silo.Run(ctx, silo.Config{Streams: server, States: server.States(), …})
func (p *Server) States() state.Provider { return states{p} }

const (
	bucketName = "grains"
	// markerTTL is how long the bucket keeps a marker, the tombstone of a grain's field that has no value any more. A backup
	// learns of deletions from these markers.
	markerTTL = time.Hour
)

var errNoServer = errors.New("natsserver: the server of Config.States does not run: set Config.Streams to the same natsserver.Server")

type states struct{ *Server }

// Load implements state.Provider.
func (p states) Load(ctx context.Context, owner state.Owner, fields []state.Field) ([]state.Record, error) {
	kv, err := p.provider(ctx)
	if err != nil {
		return nil, err
	}
	return kv.Load(ctx, owner, fields)
}

// Save implements state.Provider.
func (p states) Save(ctx context.Context, owner state.Owner, f state.Field, r state.Record) (string, error) {
	kv, err := p.provider(ctx)
	if err != nil {
		return "", err
	}
	return kv.Save(ctx, owner, f, r)
}

// List implements state.Lister.
func (p states) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	return func(yield func(state.Entry, error) bool) {
		kv, err := p.provider(ctx)
		if err != nil {
			yield(state.Entry{}, err)
			return
		}

		kv.List(ctx, kind)(yield)
	}
}

// Fence implements state.Fencer.
func (p states) Fence(ctx context.Context, kind string, tokens map[int]uint64) error {
	kv, err := p.provider(ctx)
	if err != nil {
		return err
	}
	return kv.Fence(ctx, kind, tokens)
}

// provider waits until the silo's server is ready, and the servers have the bucket.
func (p states) provider(ctx context.Context) (state.Fencer, error) {
	s := p.newest.Load()
	if s == nil {
		return nil, errNoServer
	}

	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 3*apiTimeout)
		defer cancel()
	}

	var cause error
	for timeout := openTimeout; ; {
		if _, err := s.awaitLog(ctx); err != nil {
			return nil, err
		}

		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		kv, err := s.bucket.open(attemptCtx, s)
		if attemptCtx.Err() != nil {
			timeout += openTimeout / 2
		}

		cancel()
		if err == nil {
			return kv, nil
		}

		if cause == nil || ctx.Err() == nil { // the end of the context is less informative than the previous error
			cause = err
		}

		select {
		case <-time.After(2 * pollInterval):
		case <-s.ctx.Done():
			return nil, fmt.Errorf("natsserver: open the bucket %q: the silo stops: %w", bucketName, cause)
		case <-ctx.Done():
			return nil, s.explain(fmt.Errorf("natsserver: open the bucket %q (%w): %w", bucketName, cause, ctx.Err()))
		}
	}
}

// openTimeout limits the first attempt to open the bucket. Servers without a leader do not answer.
const openTimeout = time.Second

// bucket is a silo's connection to the bucket. It is opened on first use, and again if it has closed permanently. It reconnects
// when the silo replaces its server.
type bucket struct {
	mu       sync.Mutex // not held during requests to a server
	conn     *nats.Conn
	provider state.Fencer
}

func (b *bucket) open(ctx context.Context, s *supervisor) (state.Fencer, error) {
	provider, conn, err := b.connect(s)
	if provider != nil || err != nil {
		return provider, err
	}

	js, err := jetstream.New(conn)
	if err != nil {
		return nil, err
	}

	kv, err := js.KeyValue(ctx, bucketName)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		kv, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucketName, Replicas: s.initialReplicas(), LimitMarkerTTL: markerTTL})
	} else if err == nil {
		s.setMarkerTTL(ctx, js)
	}

	if err != nil {
		return nil, err
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	provider = natskv.New(kv).(state.Fencer)
	if b.conn == conn {
		b.provider = provider
	}

	return provider, nil
}

// setMarkerTTL sets markerTTL on a bucket that an earlier release has created. An update replaces all settings, so setMarkerTTL
// skips a bucket whose number of replicas is about to change. The bucket works without the TTL, and the next start tries again.
func (s *supervisor) setMarkerTTL(ctx context.Context, js jetstream.JetStream) {
	bucket, err := js.Stream(ctx, bucketStream)
	if err == nil {
		config := bucket.CachedInfo().Config
		switch {
		case config.SubjectDeleteMarkerTTL != 0:
		case config.Replicas != replicasFor(len(*s.servers.Load())):
			err = errors.New("its number of replicas is about to change")
		default:
			config.AllowMsgTTL = true
			config.SubjectDeleteMarkerTTL = markerTTL
			_, err = js.UpdateStream(ctx, config)
		}
	}

	if err != nil {
		s.site.Logger.Warn("the bucket of states may keep the keys of deleted states until this silo starts again", slog.Any("error", err))
	}
}

// connect returns the connection, and the provider if there is one already.
func (b *bucket) connect(s *supervisor) (_ state.Fencer, _ *nats.Conn, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	err = s.ctx.Err()
	if err == nil && (b.conn == nil || b.conn.IsClosed()) {
		b.provider = nil
		b.conn, err = nats.Connect("", append(s.connectOptions(s), nats.MaxReconnects(-1), nats.ReconnectWait(pollInterval))...)
	}

	return b.provider, b.conn, err
}

func (b *bucket) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.conn != nil {
		b.conn.Close()
	}
}
