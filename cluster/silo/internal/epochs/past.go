package epochs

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
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Clients and devices send the history markers of what they have seen. A marker (Mark) of the ledger is a position, and the id of
// the epoch (Era) that contains it. The history lists the ledger's epochs and restores. Judge compares markers of the ledger with
// the history, and markers of variables with the stores that created them. A store that does not answer is waited for only while
// the cluster is younger than StragglerTime, which is why silos ask each other for the cluster's uptime.

// PastConfig is what [Past] depends on.
type PastConfig struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Membership *membership.Membership
	Ledger     *commit.Ledger // ledger 0
	Eras       *Eras
	Variables  *variablehost.Host
	CatchUp    func(context.Context) error // waits until this silo has applied everything that is committed in ledger 0 now
}

// Past reports whether the cluster still has what a client or a device has seen.
type Past struct {
	PastConfig
	firstEpoch   uint64       // the epoch in which the incarnation has entered the cluster
	enteredAt    time.Time    // when the incarnation has entered the cluster
	uptimeBefore atomic.Int64 // how long the cluster had been up at enteredAt, according to other silos
}

// NewPast returns the Past of an incarnation. It starts nothing.
func NewPast(c PastConfig) *Past {
	return &Past{PastConfig: c}
}

// Entered records that the incarnation has entered the cluster. Call it once, before the incarnation serves.
func (s *Past) Entered() {
	s.firstEpoch = s.Eras.Mark().Era
	s.enteredAt = time.Now()
}

// uptime returns how long the cluster has had at least one silo up without interruption.
func (s *Past) uptime() time.Duration {
	return time.Since(s.enteredAt) + time.Duration(s.uptimeBefore.Load())
}

// JudgeMark reports whether ledger 0 has the state that a marker names. cluster is the id of the cluster that created the
// marker. A replica that is behind would seem to have been rolled back, so JudgeMark catches up before it returns that result.
// After an error, ask again later.
func (s *Past) JudgeMark(ctx context.Context, cluster string, m history.Mark) (history.Verdict, error) {
	compareMarker := func() history.Verdict {
		pos := s.Ledger.Pos()
		return s.Eras.History().Judge(s.Self.Store.Cluster(), pos, cluster, m)
	}

	knownEpochs := s.Eras.History().Eras
	epochEnded := len(knownEpochs) > 0 && knownEpochs[len(knownEpochs)-1].ID > m.Era // the replica has all that the ledger will ever have of m's epoch
	if v := compareMarker(); v.Relation != history.WentBack || epochEnded {
		return v, nil // every replica begins with the record of restores
	}
	if err := s.CatchUp(ctx); err != nil {
		return history.Verdict{}, err
	}

	return compareMarker(), nil
}

// StragglerTime is how long a cluster that has just started waits for stores to report whether they have been rolled back.
const StragglerTime = 20 * time.Second

// AskUptime asks other silos how long the cluster has been up. A silo that restarts while they are up does not wait for stores
// that are down.
func (s *Past) AskUptime() {
	ctx, cancel := context.WithTimeout(s.Life.Context(), identity.AskTimeout)
	defer cancel()

	others := slices.DeleteFunc(s.Self.Views.Current().Living(), func(m view.Member) bool { return m.ID == s.Self.ID })
	_ = lifetime.AtOnce(others[:min(len(others), identity.AskedAtOnce)], func(m view.Member) error { // without an answer, this incarnation's own time counts
		b, err := s.Self.Peers.With(link.ServiceUptime).Request(ctx, m.ID, nil)
		uptime, _ := binary.Varint(b)
		uptimeBefore := uptime - int64(time.Since(s.enteredAt))
		for previous := s.uptimeBefore.Load(); previous < uptimeBefore; previous = s.uptimeBefore.Load() {
			s.uptimeBefore.CompareAndSwap(previous, uptimeBefore)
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

const lostChangesMessage = "a client or a device says that it has seen changes that the cluster lacks: check whether silos were started from copies"

// Judge reports whether the cluster still has the states that all markers of a device or a client identify. After an error, ask
// again later.
//
// A marker without a Store belongs to ledger 0, and is checked against the history. A marker with a Store belongs to that
// store's variables: its Era is an incarnation, and its Position a count of fsyncs. Only that store can tell whether it has lost
// the state. The stores are asked unless all markers of the ledger are from this incarnation's first epoch, or later. A store
// that does not answer delays the answer only during StragglerTime, and afterwards counts as having the state.
func (s *Past) Judge(ctx context.Context, past *device.Past) (device.Verdict, error) {
	var stores []variablehost.Progress
	var oldest uint64 // the oldest epoch among the markers of the ledger
	for _, m := range past.Marks {
		if m.Store != 0 {
			stores = append(stores, variablehost.Progress{Store: m.Store, Run: m.Era, Position: m.Position})
			continue
		}

		v, err := s.JudgeMark(ctx, past.Cluster, history.Mark{Era: m.Era, Position: m.Position})
		if v.Relation == history.WentBack {
			s.Self.Log.Warn(lostChangesMessage, "era", m.Era, "seen", m.Position, "kept", v.Position)
		}

		if err != nil || v.Relation != history.Same {
			return deviceResults[v.Relation], err
		}

		oldest = min(cmp.Or(oldest, m.Era), m.Era)
	}

	if oldest >= s.firstEpoch { // this incarnation has been running ever since, so the cluster has not started from copies
		return device.Same, nil
	}

	var lost atomic.Bool
	err := lifetime.AtOnce(stores, func(p variablehost.Progress) error {
		ctx, cancel := context.WithTimeout(ctx, identity.AskTimeout)
		defer cancel()

		isLost, err := s.Variables.Lost(ctx, p)
		if isLost {
			s.Self.Log.Warn(lostChangesMessage, "store", p.Store, "run", p.Run, "seen", p.Position)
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

// Serve is the handler of link.ServicePast. It answers with the result of Judge, and with new markers of the ledger and of this
// store's variables. The node has made sure that the client belongs to this cluster.
func (s *Past) Serve(ctx context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	if !s.Membership.IsServing() {
		return nil, identity.ErrStarting
	}

	past, err := device.DecodePast(payload)
	if err != nil {
		return nil, err
	}

	past.Cluster = s.Self.Store.Cluster()
	result, err := s.Judge(ctx, &past)
	if err != nil {
		return nil, err
	}

	marks := []device.Mark{s.Eras.MarkForDevices(0), gateway.MarkOf(s.Variables.Progress())}
	return (&device.Past{Marks: marks, Verdict: result}).Append(nil), nil
}

// deviceResults maps each relation to the device.Verdict that devices receive. WentBack means that the cluster was rolled back,
// and Stranger that the marker is from an unrelated cluster.
var deviceResults = map[history.Relation]device.Verdict{
	history.Same: device.Same, history.WentBack: device.WentBack, history.Restored: device.Restored, history.Stranger: device.Stranger,
}
