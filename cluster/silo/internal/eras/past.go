package eras

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/view"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Clients and devices send the marks of what they have seen. Judge compares marks of the ledger with the history, and marks
// of variables with the stores that made them. A store that does not answer is waited for only while the cluster is younger
// than StragglerTime, which is why silos ask each other for the uptime.

// PastConfig is what [Past] depends on.
type PastConfig struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Membership *membership.Membership
	Ledger     *commit.Ledger // ledger 0
	Eras       *Eras
	Variables  *variables.Host
	CatchUp    func(context.Context) error // waits until this silo has ledger 0 as it is now
}

// Past says whether the cluster still has what a client or a device has seen.
type Past struct {
	PastConfig
	first        uint64       // the era in which the incarnation has entered the cluster
	since        time.Time    // and when
	uptimeBefore atomic.Int64 // for how long the cluster had been up at since, as far as other silos have said
}

// NewPast returns the Past of an incarnation. It starts nothing.
func NewPast(c PastConfig) *Past {
	return &Past{PastConfig: c}
}

// Entered notes that the incarnation has entered the cluster. Call it once, before the incarnation serves.
func (s *Past) Entered() {
	s.first = s.Eras.Mark().Era
	s.since = time.Now()
}

// uptime is for how long the cluster has had at least one silo up without a break.
func (s *Past) uptime() time.Duration {
	return time.Since(s.since) + time.Duration(s.uptimeBefore.Load())
}

// JudgeMark says whether ledger 0 has the state that a mark names. cluster is where the mark was made. A replica that is
// behind would seem to have gone back, so it catches up before it says that. After an error, ask again later.
func (s *Past) JudgeMark(ctx context.Context, cluster string, m history.Mark) (history.Verdict, error) {
	judge := func() history.Verdict {
		pos := s.Ledger.Pos()
		return s.Eras.History().Judge(s.Self.Store.Cluster(), pos, cluster, m)
	}

	eras := s.Eras.History().Eras
	over := len(eras) > 0 && eras[len(eras)-1].ID > m.Era // the replica has all of the mark's era that the ledger will ever have
	if v := judge(); v.Relation != history.WentBack || over {
		return v, nil // every replica begins with the record of restores
	}
	if err := s.CatchUp(ctx); err != nil {
		return history.Verdict{}, err
	}

	return judge(), nil
}

// StragglerTime is for how long a cluster that has just started waits for stores to say whether they have gone back in time.
const StragglerTime = 20 * time.Second

// AskUptime asks other silos for how long the cluster has been up. A silo that restarts beside them waits for no stragglers.
func (s *Past) AskUptime() {
	ctx, cancel := context.WithTimeout(s.Life.Context(), identity.AskTimeout)
	defer cancel()

	others := slices.DeleteFunc(s.Self.Views.Current().Living(), func(m view.Member) bool { return m.ID == s.Self.ID })
	_ = lifetime.AtOnce(others[:min(len(others), identity.AskedAtOnce)], func(m view.Member) error { // without an answer, this incarnation's own time counts
		b, err := s.Self.Peers.With(link.ServiceUptime).Request(ctx, m.ID, nil)
		uptime, _ := binary.Varint(b)
		uptimeBefore := uptime - int64(time.Since(s.since))
		for had := s.uptimeBefore.Load(); had < uptimeBefore; had = s.uptimeBefore.Load() {
			s.uptimeBefore.CompareAndSwap(had, uptimeBefore)
		}

		return err
	})
}

// ServeUptime is the handler of link.ServiceUptime.
func (s *Past) ServeUptime(context.Context, []byte) ([]byte, error) {
	if !s.Membership.IsServing() {
		return nil, identity.ErrStarting
	}
	return binary.AppendVarint(nil, int64(s.uptime())), nil
}

const lacksWhatWasSeen = "a client or a device says that it has seen changes that the cluster lacks: check whether silos were started from copies"

// Judge says whether the cluster has what all marks of a device or a client stand for. After an error, ask again later.
//
// A mark without a Store is one of ledger 0, and the history decides about it. A mark with a Store is one of that store's
// variables: its Era is an incarnation, and its Position a count of fsyncs. Only that store can tell whether it has lost the
// state. The stores are asked unless all marks of the ledger are of this incarnation's first era, or later. A store that
// does not answer delays the verdict only during StragglerTime, and afterwards counts as having the state.
func (s *Past) Judge(ctx context.Context, past *device.Past) (device.Verdict, error) {
	var stores []variables.Progress
	var oldest uint64 // of the eras
	for _, m := range past.Marks {
		if m.Store != 0 {
			stores = append(stores, variables.Progress{Store: m.Store, Run: m.Era, Position: m.Position})
			continue
		}

		v, err := s.JudgeMark(ctx, past.Cluster, history.Mark{Era: m.Era, Position: m.Position})
		if v.Relation == history.WentBack {
			s.Self.Log.Warn(lacksWhatWasSeen, "era", m.Era, "seen", m.Position, "kept", v.Position)
		}

		if err != nil || v.Relation != history.Same {
			return verdicts[v.Relation], err
		}

		oldest = min(cmp.Or(oldest, m.Era), m.Era)
	}

	if oldest >= s.first { // this incarnation has lived ever since, so the cluster has not started from copies
		return device.Same, nil
	}

	var lost atomic.Bool
	err := lifetime.AtOnce(stores, func(p variables.Progress) error {
		ctx, cancel := context.WithTimeout(ctx, identity.AskTimeout)
		defer cancel()

		is, err := s.Variables.Lost(ctx, p)
		if is {
			s.Self.Log.Warn(lacksWhatWasSeen, "store", p.Store, "run", p.Run, "seen", p.Position)
			lost.Store(true)
		}

		return err
	})

	switch {
	case lost.Load():
		return device.WentBack, nil
	case err != nil && s.uptime() < StragglerTime:
		return 0, err
	}

	return device.Same, nil
}

// Serve is the handler of link.ServicePast. It answers with the verdict, and with new marks of the ledger and of this
// store's variables. The node has made sure that the client is of this cluster.
func (s *Past) Serve(ctx context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	if !s.Membership.IsServing() {
		return nil, identity.ErrStarting
	}

	past, err := device.DecodePast(payload)
	if err != nil {
		return nil, err
	}

	past.Cluster = s.Self.Store.Cluster()
	verdict, err := s.Judge(ctx, &past)
	if err != nil {
		return nil, err
	}

	marks := []device.Mark{s.Eras.MarkForDevices(0), gateway.MarkOf(s.Variables.Progress())}
	return (&device.Past{Marks: marks, Verdict: verdict}).Append(nil), nil
}

// verdicts are what devices are told of each relation.
var verdicts = map[history.Relation]device.Verdict{
	history.Same: device.Same, history.WentBack: device.WentBack, history.Restored: device.Restored, history.Stranger: device.Stranger,
}
