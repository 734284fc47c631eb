package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/integration/bench/internal/delay"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the part network of bench txn-peers: three silos beside PostgreSQL with a synchronous standby. Package delay
// slows the messages between the servers of each system, and their fsyncs, by the same time.

// injected is added to each way between two servers, and to each sync.
const injected = time.Millisecond

// realNetwork compares purchases where messages and syncs take time. PostgreSQL counts with its best number of connections.
func (b *bench) realNetwork(ctx context.Context, p txnPlan) (err error) {
	ours, theirs := delay.New(injected), delay.New(injected)
	defer ours.Close()
	defer theirs.Close()

	s, err := b.distantStore(ctx, ours)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()

	postgres, stop, err := b.distantPostgres(ctx, theirs)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()

	function := func(clients, connections int, d time.Duration) load {
		t := peerTurn{Way: "function", Clients: clients, Connections: connections, Items: items, Time: d}
		return t.at(postgres, fmt.Sprintf("clients: %d, connections: %d", clients, connections))
	}

	section := &report.Section{
		Title:   fmt.Sprintf("purchases of %d items, with %v each way between servers and %[2]v more for each sync", items, injected),
		Columns: tradeColumns("", "purchases/s"),
		Notes: []string{
			"Silos: " + txnNote, "PostgreSQL: one function. Read committed. The server and its standby have synced.",
			"The clients of both have no delay.",
		},
	}

	lone, err := b.inTurns(ctx, section, p.rounds, []load{s.buying("silos, clients: 1", 1, items, p.turn/4), function(1, 1, p.turn/4)})
	if err != nil {
		return err
	}

	all, err := b.inTurns(ctx, section, p.rounds, []load{
		s.buying(fmt.Sprintf("silos, clients: %d", manyClients), manyClients, items, p.turn),
		function(manyClients, manyClients/4, p.turn), function(manyClients, manyClients/2, p.turn), function(manyClients, manyClients, p.turn),
	})
	if err != nil {
		return err
	}

	section.Notes = append(section.Notes, "Delayed for silos: "+ours.String(), "Delayed for PostgreSQL: "+theirs.String())
	b.Sections = append(b.Sections, section)

	for _, l := range lone {
		if took := l.samples().median(p50); took < float64(3*injected) {
			return fmt.Errorf("a lone purchase took %s, less than a round trip and a sync: the delays have no effect", report.Nanos(took))
		}
	}

	over := func(i int) float64 { return ratio(all[0].samples(), all[i].samples(), sample.perSecond) }
	b.AtLeast(fmt.Sprintf("real network, %d clients, silos ÷ PostgreSQL: rate (goal: 2)", manyClients), min(over(1), over(2), over(3)), 1)
	b.Figure("real network, 1 client, silos ÷ PostgreSQL: p50", ratio(lone[0].samples(), lone[1].samples(), p50))

	return nil
}

// distantStore starts silos that advertise the ports of relays.
func (b *bench) distantStore(ctx context.Context, d *delay.Injector) (*store, error) {
	return openStoreOf(ctx, b.Results, silos, func(ctx context.Context, addr, join, dir string) (silo *child.Process, err error) {
		advertised := int(netip.MustParseAddrPort(addr).Port())
		port, _, err := porttest.Reserve(2)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(d.Relay(advertised, port), d.Relay(advertised+1, port+1)); err != nil {
			return nil, err
		}

		listen := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		err = d.Syncs(func() (err error) {
			silo, err = plainSilo(ctx, listen+" "+addr, join, dir)
			return err
		})

		return silo, err
	})
}

// distantPostgres starts a server whose standby reaches it through a relay.
func (b *bench) distantPostgres(ctx context.Context, d *delay.Injector) (peer *child.Process, stop func() error, err error) {
	port, _, err := porttest.Reserve(2)
	if err != nil {
		return nil, nil, err
	}
	if err := d.Relay(port+1, port); err != nil {
		return nil, nil, err
	}

	err = d.Syncs(func() (err error) {
		peer, stop, err = b.startPeer(ctx, "standby", strconv.Itoa(port), strconv.Itoa(port+1))
		return err
	})

	return peer, stop, err
}
