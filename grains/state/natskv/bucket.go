package natskv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the provider that silos call. It opens the bucket on first use, and again after its connection has closed
// permanently. It checks that a grain's name fits a NATS subject, and passes each operation to the value of type provider that
// belongs to that connection (natskv.go, list.go).

// Config configures the bucket that stores the states.
type Config struct {
	// Bucket opens a connection, and returns the bucket. Nothing else should write to that bucket. The provider calls Bucket on
	// first use, after a call of it has failed, and whenever the connection has closed permanently. Only one call runs at a time.
	Bucket func(context.Context) (jetstream.KeyValue, error)
	// MaxControlLine is the max_control_line of the servers. It limits the length of grain keys. Default 4,096, as in NATS.
	MaxControlLine int
}

// Open returns a provider that keeps states in a bucket. It is a [state.Fencer] and a [state.Pinger].
func Open(c Config) state.Provider {
	c.MaxControlLine = cmp.Or(max(c.MaxControlLine, 0), 4096)
	return &bucket{Config: c, opening: make(chan struct{}, 1)}
}

// New is [Open] for a bucket whose connection the program manages. The provider fails while the connection is closed.
func New(kv jetstream.KeyValue) state.Provider {
	return Open(Config{Bucket: func(context.Context) (jetstream.KeyValue, error) { return kv, nil }})
}

// bucket is the state.Provider that Open returns. It delegates to current, which uses the connection that is open now.
type bucket struct {
	Config
	opening chan struct{} // a mutex (capacity one), held while Bucket runs
	current atomic.Pointer[provider]
}

// withProvider calls do with the provider of the current connection. If that connection has closed, the next call opens a new
// one.
func (b *bucket) withProvider(ctx context.Context, do func(*provider) error) error {
	p, err := b.provider(ctx)
	if err != nil {
		return fmt.Errorf("natskv: open the bucket: %w", err)
	}

	err = do(p)
	if errors.Is(err, nats.ErrConnectionClosed) {
		b.current.CompareAndSwap(p, nil)
	}

	return err
}

func (b *bucket) provider(ctx context.Context) (*provider, error) {
	if p := b.current.Load(); p != nil {
		return p, nil
	}

	select {
	case b.opening <- struct{}{}:
		defer func() { <-b.opening }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if p := b.current.Load(); p != nil {
		return p, nil
	}

	kv, err := b.Bucket(ctx)
	if err != nil {
		return nil, err
	}

	p := &provider{kv, new(markerTTLCache)}
	b.current.Store(p)
	return p, nil
}

// withReconnect is like withProvider, for operations that may be repeated. If the connection turns out to be closed, it retries
// once on a new connection.
func (b *bucket) withReconnect(ctx context.Context, do func(*provider) error) error {
	if err := b.withProvider(ctx, do); !errors.Is(err, nats.ErrConnectionClosed) {
		return err
	}
	return b.withProvider(ctx, do)
}

// Load implements state.Provider.
func (b *bucket) Load(ctx context.Context, owner state.Owner, fields []state.Field) (records []state.Record, err error) {
	err = b.withReconnect(ctx, func(p *provider) (err error) {
		err = p.checkNameLength(ctx, owner.Grain, b.MaxControlLine)
		if err == nil {
			records, err = p.load(ctx, owner, fields)
		}
		return err
	})

	return records, err
}

// Save implements state.Provider.
func (b *bucket) Save(ctx context.Context, owner state.Owner, f state.Field, r state.Record) (version string, err error) {
	err = b.withProvider(ctx, func(p *provider) (err error) {
		// Only the save of a field that has no value yet creates a new key.
		if r.Version == "" {
			err = p.checkNameLength(ctx, owner.Grain, b.MaxControlLine)
		}
		if err == nil {
			version, err = p.save(ctx, owner, f, r)
		}

		return err
	})

	return version, err
}

// List implements state.Lister.
func (b *bucket) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	return func(yield func(state.Entry, error) bool) {
		err := b.withProvider(ctx, func(p *provider) error {
			return p.list(ctx, kind, func(e state.Entry) bool { return yield(e, nil) })
		})
		if err != nil {
			yield(state.Entry{}, fmt.Errorf("natskv: %w", err))
		}
	}
}

// Ping implements state.Pinger.
func (b *bucket) Ping(ctx context.Context) error {
	return b.withReconnect(ctx, func(p *provider) error {
		if _, err := p.kv.Get(ctx, unusedKey); err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
			return fmt.Errorf("natskv: %w", err)
		}
		return nil
	})
}

const (
	// unusedKey is a key that no record has.
	unusedKey = "ping"
	// lineOverhead is the maximum length of a protocol line, not counting the grain's kind and key and two copies of the bucket's
	// name. It covers prefixes, the field number, the reply subject (a NATS inbox) and sizes.
	lineOverhead = 256
)

// checkNameLength returns an error if a grain's name is too long to be stored. The name is part of a subject, and a server closes
// a connection that sends too long a line. maxLine is only the configured limit, so a grain that already has records is accepted
// in any case.
func (p provider) checkNameLength(ctx context.Context, grain wire.ID, maxLine int) error {
	// Names are base64-encoded in the subject, which takes four bytes for every three.
	maxKeyLen := (maxLine-lineOverhead-2*len(p.kv.Bucket()))/4*3 - len(grain.Kind())
	if len(grain.Key()) <= maxKeyLen {
		return nil
	}

	// With several filters, they are sent in the body of the request instead of its subject.
	w, err := p.kv.WatchFiltered(ctx, []string{encodeName(grain.Kind()) + "." + encodeName(grain.Key()) + ".*", unusedKey}, jetstream.MetaOnly())
	if err == nil {
		defer stopWatcher(w)

		select {
		// A watcher sends nil after the entries that exist. So nil first means that the grain has no record.
		case e, open := <-w.Updates():
			if e != nil {
				return nil
			}

			err = errListEnded
			if open {
				err = wire.ErrTooLarge
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}

	return fmt.Errorf("natskv: a key of %s has %d bytes, and the bucket takes new ones of %d. Use a shorter key, or keep the kind at another provider: %w",
		grain.Kind(), len(grain.Key()), maxKeyLen, err)
}
