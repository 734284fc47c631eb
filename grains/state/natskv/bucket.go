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

// This file is the provider that silos call. It opens the bucket at the first use, and again after its connection has closed
// for good. It checks that a grain's name fits a NATS subject, and passes each operation to the provider of that connection
// (natskv.go, list.go).

// Config says where the states are.
type Config struct {
	// Bucket makes a connection, and returns the bucket. Nothing else should write there. The provider calls it at its first use,
	// after it has failed, and whenever that connection has closed for good. One call runs at a time.
	Bucket func(context.Context) (jetstream.KeyValue, error)
	// MaxControlLine is the max_control_line of the servers. It bounds the keys of grains. Default 4,096, as in NATS.
	MaxControlLine int
}

// Open returns a provider that keeps states in a bucket. It is a [state.Fencer] and a [state.Pinger].
func Open(c Config) state.Provider {
	c.MaxControlLine = cmp.Or(max(c.MaxControlLine, 0), 4096)
	return &bucket{Config: c, opening: make(chan struct{}, 1)}
}

// New is [Open] for a bucket whose connection the program looks after. The provider fails while that is closed.
func New(kv jetstream.KeyValue) state.Provider {
	return Open(Config{Bucket: func(context.Context) (jetstream.KeyValue, error) { return kv, nil }})
}

// bucket is the state.Provider that Open returns. It holds the provider of the connection that is open now.
type bucket struct {
	Config
	opening chan struct{} // one: held while Bucket runs
	open    atomic.Pointer[provider]
}

// use calls do with the bucket. If its connection has closed, the next use has another.
func (b *bucket) use(ctx context.Context, do func(*provider) error) error {
	p, err := b.provider(ctx)
	if err != nil {
		return fmt.Errorf("natskv: open the bucket: %w", err)
	}

	err = do(p)
	if errors.Is(err, nats.ErrConnectionClosed) {
		b.open.CompareAndSwap(p, nil)
	}

	return err
}

func (b *bucket) provider(ctx context.Context) (*provider, error) {
	if p := b.open.Load(); p != nil {
		return p, nil
	}

	select {
	case b.opening <- struct{}{}:
		defer func() { <-b.opening }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if p := b.open.Load(); p != nil {
		return p, nil
	}

	kv, err := b.Bucket(ctx)
	if err != nil {
		return nil, err
	}

	p := &provider{kv, new(markers)}
	b.open.Store(p)
	return p, nil
}

// useAgain is use for operations that may be repeated. If the connection turns out to be closed, it tries once more on a new
// one.
func (b *bucket) useAgain(ctx context.Context, do func(*provider) error) error {
	if err := b.use(ctx, do); !errors.Is(err, nats.ErrConnectionClosed) {
		return err
	}
	return b.use(ctx, do)
}

// Load implements state.Provider.
func (b *bucket) Load(ctx context.Context, by state.Owner, fields []state.Field) (all []state.Record, err error) {
	err = b.useAgain(ctx, func(p *provider) (err error) {
		err = p.fits(ctx, by.Grain, b.MaxControlLine)
		if err == nil {
			all, err = p.load(ctx, by, fields)
		}
		return err
	})

	return all, err
}

// Save implements state.Provider.
func (b *bucket) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (version string, err error) {
	err = b.use(ctx, func(p *provider) (err error) {
		// Only a first save makes a new key.
		if r.Version == "" {
			err = p.fits(ctx, by.Grain, b.MaxControlLine)
		}
		if err == nil {
			version, err = p.save(ctx, by, f, r)
		}

		return err
	})

	return version, err
}

// List implements state.Lister.
func (b *bucket) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	return func(yield func(state.Entry, error) bool) {
		err := b.use(ctx, func(p *provider) error {
			return p.list(ctx, kind, func(e state.Entry) bool { return yield(e, nil) })
		})
		if err != nil {
			yield(state.Entry{}, fmt.Errorf("natskv: %w", err))
		}
	}
}

// Ping implements state.Pinger.
func (b *bucket) Ping(ctx context.Context) error {
	return b.useAgain(ctx, func(p *provider) error {
		if _, err := p.kv.Get(ctx, noRecord); err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
			return fmt.Errorf("natskv: %w", err)
		}
		return nil
	})
}

const (
	// noRecord is a key that no record has.
	noRecord = "ping"
	// lineOverhead is the most that a line of the protocol has besides the names of a grain and twice that of the bucket:
	// prefixes, the number of a field, an inbox and sizes.
	lineOverhead = 256
)

// fits returns an error if a grain's name is too long to be stored. The name is a part of a subject, and a server closes a
// connection that sends too long a line. line is only the configured limit, so a grain that has records already is accepted
// in any case.
func (p provider) fits(ctx context.Context, grain wire.ID, line int) error {
	// Names are in base64 there, which takes four bytes for three.
	room := (line-lineOverhead-2*len(p.kv.Bucket()))/4*3 - len(grain.Kind())
	if len(grain.Key()) <= room {
		return nil
	}

	// Several filters travel in the body of the request.
	w, err := p.kv.WatchFiltered(ctx, []string{part(grain.Kind()) + "." + part(grain.Key()) + ".*", noRecord}, jetstream.MetaOnly())
	if err == nil {
		defer stop(w)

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
		grain.Kind(), len(grain.Key()), room, err)
}
