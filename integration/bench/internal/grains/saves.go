package grains

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftwal "github.com/hashicorp/raft-wal"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/local"
	"github.com/martinelli-go/martinelli/grains/state/natskv"
	"github.com/martinelli-go/martinelli/integration/bench/internal/grains/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the part saves. For each provider, 64 grains on one silo save a state as fast as they can. They take turns
// with 64 callers that write straight to the same kind of storage: hashicorp/raft, Pebble or NATS. The grains must reach 0.7
// of that rate.

// put stores a value under the name of a caller.
type put func(ctx context.Context, caller int, value []byte) error

// backend is one kind of storage, twice: as a silo's provider, which is nil for the ledger, and as bare, which writes
// without a silo.
type backend struct {
	name     string
	provider state.Provider
	bare     put
	close    func() error
}

const (
	savers    = 64
	valueSize = 200
)

var saveColumns = report.Row{"", "saves/s", "p99", "bare/s", "p99"}

// backends opens all, each on this machine's disk.
func backends(ctx context.Context, dir string) (all []backend, err error) {
	for _, open := range []func(context.Context, string) (backend, error){ledgerBackend, localBackend, natsBackend} {
		b, err := open(ctx, dir)
		if err != nil {
			return all, err
		}
		all = append(all, b)
	}

	return all, nil
}

func localBackend(_ context.Context, dir string) (backend, error) {
	store, err := local.Open(filepath.Join(dir, "local"))
	if err != nil {
		return backend{}, err
	}

	db, err := pebble.Open(filepath.Join(dir, "pebble"), &pebble.Options{Logger: silent{}})
	if err != nil {
		return backend{}, err
	}

	return backend{"on the disk of one silo, beside pebble", store, func(_ context.Context, i int, v []byte) error {
		return db.Set(fmt.Append(nil, i), v, pebble.Sync)
	}, func() error { return errors.Join(store.Close(), db.Close()) }}, nil
}

type silent struct{}

func (silent) Infof(string, ...any)           {}
func (silent) Errorf(string, ...any)          {}
func (silent) Fatalf(format string, a ...any) { panic(fmt.Sprintf(format, a...)) }

func natsBackend(ctx context.Context, dir string) (backend, error) {
	s, stop, err := broker(dir, true)
	if err != nil {
		return backend{}, err
	}

	conn, err := nats.Connect(s.ClientURL())
	if err != nil {
		return backend{}, err
	}

	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute)) // a caller may wait for the fsyncs of all others
	if err != nil {
		return backend{}, err
	}

	var buckets [2]jetstream.KeyValue
	for i, name := range []string{"grains", "bare"} {
		buckets[i], err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name})
		if err != nil {
			return backend{}, err
		}
	}

	return backend{"in NATS, beside a put into a bucket", natskv.New(buckets[0]), func(ctx context.Context, i int, v []byte) error {
		_, err := buckets[1].Put(ctx, fmt.Sprint(i), v)
		return err
	}, func() error {
		conn.Close()
		stop()
		return nil
	}}, nil
}

// nothing is a state machine that keeps nothing.
type nothing struct{}

func (nothing) Apply(*raft.Log) any                 { return nil }
func (nothing) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }
func (nothing) Restore(r io.ReadCloser) error       { return r.Close() }

// ledgerBackend is compared with a log of hashicorp/raft that has one voter, as the silo's has.
func ledgerBackend(_ context.Context, dir string) (backend, error) {
	dir = filepath.Join(dir, "raft")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return backend{}, err
	}

	log, err := raftwal.Open(dir)
	if err != nil {
		return backend{}, err
	}

	config := raft.DefaultConfig()
	config.LocalID, config.Logger = "a", hclog.NewNullLogger()
	addr, transport := raft.NewInmemTransport("")
	r, err := raft.NewRaft(config, nothing{}, log, log, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		return backend{}, err
	}
	if err := r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: addr}}}).Error(); err != nil {
		return backend{}, err
	}

	select {
	case <-r.LeaderCh():
	case <-time.After(20 * time.Second):
		return backend{}, errors.New("raft has no leader")
	}

	return backend{"in the ledger, beside an entry of hashicorp/raft", nil, func(_ context.Context, _ int, v []byte) error {
		return r.Apply(v, time.Minute).Error()
	}, func() error { return errors.Join(r.Shutdown().Error(), log.Close()) }}, nil
}

// timed is rate with the 99th percentile of how long a put takes.
func timed(ctx context.Context, d time.Duration, p put) (rateOf float64, p99 time.Duration, err error) {
	value := make([]byte, valueSize)
	took := make([][]time.Duration, savers)
	rateOf, err = rate(ctx, savers, d, func(ctx context.Context, i int) error {
		began := time.Now()
		err := p(ctx, i, value)
		took[i] = append(took[i], time.Since(began))
		return err
	})

	return rateOf, stats.Quantile(slices.Concat(took...), 0.99), err
}

// saves measures what grains save with each provider, beside its backend alone.
func (r run) saves(ctx context.Context) (err error) {
	all, err := backends(ctx, r.Dir)
	for _, b := range all {
		defer func() { err = errors.Join(err, b.close()) }()
	}

	if err != nil {
		return err
	}

	table := &report.Section{Title: fmt.Sprintf("saves of %d bytes by %d grains at a time", valueSize, savers), Columns: saveColumns}
	for i, b := range all {
		s, err := silo.Start(ctx, silo.Config{
			Grains:    clocks.Grains(),
			States:    b.provider,
			DataDir:   filepath.Join(r.Dir, fmt.Sprint("silo-", i)),
			Network:   silo.NewNetwork(),
			Advertise: "alone:1",
			Logger:    rig.Quiet,
		})
		if err != nil {
			return err
		}

		stop := sync.OnceValue(func() error { return s.Stop(context.WithoutCancel(ctx)) })
		defer stop()

		save := func(ctx context.Context, i int, v []byte) error { return clocks.GetSafe(s, int64(i)).Keep(ctx, v) }
		if _, _, err := timed(ctx, r.round/4, save); err != nil { // grains are activated
			return fmt.Errorf("save %s: %w", b.name, err)
		}

		var ours, bare, late, bareLate []float64
		for range r.rounds {
			o, l, err := timed(ctx, r.round, save)
			if err != nil {
				return fmt.Errorf("save %s: %w", b.name, err)
			}

			a, m, err := timed(ctx, r.round, b.bare)
			if err != nil {
				return fmt.Errorf("put %s: %w", b.name, err)
			}

			ours = append(ours, o)
			bare = append(bare, a)
			late = append(late, l.Seconds())
			bareLate = append(bareLate, m.Seconds())
		}

		table.Rows = append(table.Rows, report.Row{
			b.name,
			report.Number(stats.Median(ours)),
			seconds(stats.Median(late)),
			report.Number(stats.Median(bare)),
			seconds(stats.Median(bareLate)),
		})

		r.AtLeast("saves "+b.name, stats.Ratio(ours, bare), 0.7)
		r.Say("saves %s: measured", b.name)
		if err := stop(); err != nil {
			return err
		}
	}

	r.Sections = append(r.Sections, table)
	return nil
}

func seconds(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(10 * time.Microsecond)
}
