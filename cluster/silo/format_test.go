package silo_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const advice = "upgrade to 0.5 first, or stop all silos"

// A new store of a release before the last is refused, with advice.
func TestAnOldBuildIsNotAdmitted(t *testing.T) {
	t.Parallel()

	network := silo.NewNetwork()
	ctx := within(t, 30*time.Second)
	s, err := silo.Start(ctx, silo.Config{Advertise: "a:1", Network: network, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(ctx)) }()

	old, err := actor.Start(actor.Config{Addr: "old:1", Network: network.Messages, Incarnation: 1, Silo: true, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, old.Stop(ctx)) }()

	apply := func(format int) error {
		b, err := consensus.EncodeApplication(consensus.Application{Server: consensus.Server{ID: "old", Addr: "old:2"}, Format: format})
		require.NoError(t, err)
		_, err = old.RequestPeer(ctx, actor.Peer{Addr: "a:1", Silo: true}, link.ServiceAdmit, append([]byte{1}, b...))
		return err
	}

	for format := range view.Oldest {
		require.ErrorContains(t, apply(format), advice)
	}

	require.NoError(t, apply(view.Format))

	// Release 0.4 applies with the format of the last release.
	b, err := consensus.EncodeApplication(consensus.Application{Server: consensus.Server{ID: "four:1", Addr: "four:2"}, Format: view.Oldest})
	require.NoError(t, err)
	_, err = memberAt(t, network, "four:1", "", false).RequestPeer(ctx, actor.Peer{Addr: "a:1", Silo: true}, link.ServiceAdmit, append([]byte{1}, b...))
	require.ErrorContains(t, err, advice)
}

// introduction is what a silo says when a connection begins.
type introduction actor.Introduction

func (i introduction) Introduce() actor.Introduction         { return actor.Introduction(i) }
func (introduction) Meet(actor.Introduction) ([]byte, error) { return nil, nil }
func (introduction) Refused([]byte) error                    { return nil }

// memberAt starts a node that introduces itself as a silo of a cluster: as one of the last release, or as one of release 0.4.
func memberAt(t *testing.T, network *silo.Network, addr, cluster string, last bool) *actor.Node {
	said := struct {
		consensus.Run
		Format int `json:"format,omitempty"`
	}{Run: consensus.Run{Store: addr, Number: 1, Addr: addr, KnowsZones: true}}
	if last {
		said.Format = view.Oldest
	}

	run, err := json.Marshal(said)
	require.NoError(t, err)
	n, err := actor.Start(actor.Config{
		Addr: addr, Network: network.Messages, Silo: true, Identity: introduction{Cluster: cluster,
			Store: addr, Run: run}, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Stop(context.Background())) })
	return n
}

// A member comes back with a release before the last. It could vote and lead, so it gets no connection. The others go on.
func TestNobodySpeaksWithAMemberOfAnEarlierRelease(t *testing.T) {
	t.Parallel()

	network := silo.NewNetwork()
	ctx := within(t, 30*time.Second)
	s, err := silo.Start(ctx, silo.Config{Advertise: "a:1", Network: network, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(ctx)) }()

	ask := func(from *actor.Node) ([]byte, error) {
		return from.RequestPeer(ctx, actor.Peer{Addr: "a:1", Silo: true}, link.ServiceFounding, nil)
	}
	b, err := ask(memberAt(t, network, "new:1", "", false))
	require.NoError(t, err, "a silo without a cluster hears the advice when it asks to be admitted")
	a, err := consensus.DecodeAnswer(b)
	require.NoError(t, err)

	_, err = ask(memberAt(t, network, "old:1", a.ClusterID, false))
	require.ErrorAs(t, err, new(*actor.Foreign))
	_, err = ask(memberAt(t, network, "last:1", a.ClusterID, true))
	require.NoError(t, err)
	require.Empty(t, s.Failed())
}

// A silo that has lost its lease joins again as a new incarnation. A stray silo of an earlier release must not end it then.
func TestASiloJoinsAgainBesideOneOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, removed := cutOffWithAWrite(t, "the other silos have removed this one")
		network := f.config.Network
		ask := func(from *actor.Node, i int) ([]byte, error) {
			return from.RequestPeer(within(t, time.Second), actor.Peer{Addr: fleetAddr(i), Silo: true}, link.ServiceFounding, nil)
		}
		others := func(do func(a, b string)) {
			do(fleetAddr(0), fleetAddr(1))
			do(fleetAddr(0), fleetAddr(2))
		}

		b, err := ask(memberAt(t, network, "new:1", "", false), 1)
		require.NoError(t, err)
		a, err := consensus.DecodeAnswer(b)
		require.NoError(t, err)

		removed.then = func() { others(network.Cut) } // so the new incarnation is still joining when the old silo comes
		others(network.Heal)
		<-removed.at
		time.Sleep(10 * time.Second)
		_, err = ask(memberAt(t, network, "old:1", a.ClusterID, false), 0)
		require.ErrorAs(t, err, new(*actor.Foreign))

		others(network.Heal)
		time.Sleep(10 * time.Second)
		require.Empty(t, f.up[0].Failed())
		require.NoError(t, theatre.Payments.On(f.up[0]).Add(within(t, time.Minute), 1))
	})
}

func TestASiloDoesNotStartBesideOneOfAnEarlierRelease(t *testing.T) {
	t.Parallel()

	network := silo.NewNetwork()
	memberAt(t, network, "old:1", "theirs", false)
	_, err := silo.Start(within(t, 30*time.Second), silo.Config{Advertise: "a:1", Join: "old:1", Network: network, Logger: slog.New(slog.DiscardHandler)})
	require.ErrorContains(t, err, "silo old:1 has a release before 0.5")
	require.ErrorContains(t, err, advice)
}

// What a store refuses, what the ledger refuses and what the view announces is one number: else a build could write a form
// whose directories older builds would open.
func TestOneNewestForm(t *testing.T) {
	t.Parallel()

	require.NoError(t, commit.Known([]byte{view.Format}))
	require.Error(t, commit.Known([]byte{view.Format + 1}))
	dir := t.TempDir()
	s, err := consensus.OpenStore(dir)
	require.NoError(t, err)
	require.NoError(t, s.Require(view.Format+1))
	require.NoError(t, s.Close())

	_, err = consensus.OpenStore(dir)
	newer := new(consensus.NewerBuild)
	require.ErrorAs(t, err, &newer)
	require.Equal(t, view.Format, newer.Knows)
}
