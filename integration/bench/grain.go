package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file has Martinelli's rivals in the parts local and remote: typed calls of grains from their own silo, from another
// grain, and from a client of a silo in another process. It also has serveSilo, which most silo processes of this package
// run.

const (
	roleSilo   = "silo"
	rolePlaced = "placed" // a silo whose shop is placed with the ledger
)

// newGrainLocalRivals starts one silo and returns two ways to call its grains.
func newGrainLocalRivals(ctx context.Context, callers int) (fromSilo, fromGrain *rival, err error) {
	s, err := silo.Start(ctx, silo.Config{Grains: shop.Grains(), Logger: rig.Quiet})
	if err != nil {
		return nil, nil, err
	}

	counters := make([]shop.Counter, callers)
	drivers := make([]shop.Driver, callers)
	for i := range callers {
		counters[i] = shop.GetCounter(s, targetName(i))
		drivers[i] = shop.GetDriver(s, targetName(i))
	}

	fromSilo = &rival{
		name: "grain, from its silo",
		calls: func(ctx context.Context, caller, n int) error {
			c := counters[caller]
			for range n {
				if _, err := c.Add(ctx, 1); err != nil {
					return err
				}
			}

			return nil
		},
	}

	fromGrain = &rival{
		name: "grain, from a grain",
		calls: func(ctx context.Context, caller, n int) error {
			return drivers[caller].Run(ctx, targetName(caller), int64(n))
		},
		stop: func() error { return s.Stop(context.WithoutCancel(ctx)) },
	}

	return fromSilo, fromGrain, nil
}

// plainSilo launches a silo whose grains stay spread, without TLS and tunings.
var plainSilo = rig.Role(roleSilo, "")

// tunedSilo launches a silo that begins with a choice of tunings, and takes others: see store.tune.
func tunedSilo(role string, ledgers int, choice string) rig.Launch {
	return rig.Role(role, "", strconv.Itoa(ledgers), choice)
}

// serveSilo is a silo with some packages of grains. Its fourth argument is the directory of certificates, "" for none.
// Ledgers and tunings may follow. base has its other settings.
func serveSilo(base silo.Config, packages ...func() []grains.Kind) child.Role {
	return func(ctx context.Context, p *child.Parent) error {
		tuned := len(p.Args) == 6
		if !tuned && len(p.Args) != 4 {
			return errors.New("the role takes Listen, Join, DataDir, the directory of certificates, and perhaps Ledgers and tunings")
		}

		c := base
		c.TLS = certificates(p.Args[3]).files(siloCert)
		c.Logger = p.Logger(slog.LevelError)

		if tuned {
			_, err := fmt.Sscan(p.Args[4], &c.Ledgers)
			if err := errors.Join(err, tuning.Set(p.Args[5])); err != nil {
				return err
			}
		}

		for _, kinds := range append(packages, Grains) {
			c.Grains = append(c.Grains, kinds()...)
		}

		return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
			p.Tell(s.Addr())
			if tuned {
				return child.Answer(ctx, p, func(_ context.Context, choice string) (allocations uint64, _ error) {
					var memory runtime.MemStats
					runtime.ReadMemStats(&memory)
					return memory.Mallocs, tuning.Set(choice)
				})
			}

			return child.Answer(ctx, p, liveHeap)
		})
	}
}

// remoteSilo is a silo in another process, and a client of it.
type remoteSilo struct {
	server *child.Process
	client *cluster.Client
}

// newRemoteSilo starts both, with TLS where certs is not "".
func newRemoteSilo(ctx context.Context, certs certificates) (*remoteSilo, error) {
	server, err := rig.Alone(ctx, rig.Role(roleSilo, string(certs)))
	if err != nil {
		return nil, err
	}

	client, err := connect(ctx, server.Ready, certs)
	if err != nil {
		return nil, errors.Join(err, server.Stop())
	}

	return &remoteSilo{server, client}, nil
}

func connect(ctx context.Context, addr string, certs certificates) (*cluster.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, child.StartWithin)
	defer cancel()
	return cluster.Connect(ctx, cluster.Config{Silos: addr, Grains: shop.Shared(), TLS: certs.files(clientCert), Logger: rig.Quiet})
}

func (r *remoteSilo) stop() error { return errors.Join(r.client.Close(), r.server.Stop()) }

// newGrainRemoteRival calls grains of one silo in another process as a client.
func newGrainRemoteRival(ctx context.Context, payload []byte, certs certificates) (*rival, error) {
	at, err := newRemoteSilo(ctx, certs)
	if err != nil {
		return nil, err
	}

	counters := make([]shop.Counter, mostCallers)
	for i := range counters {
		counters[i] = shop.GetCounter(at.client, targetName(i))
	}

	name := "grain, from a client"
	if certs != "" {
		name += ", TLS"
	}

	return &rival{
		name: name,
		calls: func(ctx context.Context, caller, n int) error {
			for range n {
				out, err := counters[caller].Echo(ctx, payload)
				if err != nil {
					return err
				}
				if len(out) != len(payload) {
					return errShortEcho
				}
			}

			return nil
		},
		stop: at.stop,
	}, nil
}
