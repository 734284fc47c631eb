package engine

import (
	"bytes"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ledger is the log of ledger 0, with a replica that never lags.
type ledger struct {
	model.Log[[]byte]
	w      *world
	config commit.Config

	applying sync.Mutex
	leader   *commit.Ledger
}

// transactionClient is the number that the ledger gives to its first client.
const transactionClient = 1

func newLedger(w *world, initialMembers []view.Member) *ledger {
	l := &ledger{w: w}
	l.config.Effect = func(id wire.ID, own, op []byte) (delta, newOwn []byte, err error) {
		return w.kindOf(id).Lattice.Effect(commit.Actor, own, op)
	}
	for _, m := range initialMembers {
		l.config.Silos = append(l.config.Silos, string(m.ID))
	}

	l.leader = commit.NewLedger(l.config)
	l.propose(commit.Register{})

	return l
}

// propose commits a command, which must succeed. It returns its position, and the last mark up to there.
func (l *ledger) propose(command commit.Command) (pos, mark uint64) {
	l.applying.Lock()
	defer l.applying.Unlock()

	entry := commit.EncodeEntry(command)
	results, err := commit.DecodeResults(l.leader.Apply(l.End()+1, entry))
	if err != nil || results[0].Code != commit.Done && results[0].Code != commit.Committed {
		l.w.Fail("ledger", "the ledger has answered %+v with %+v: %v", command, results, err)
	}
	l.leader.Drain(func(commit.Delta) {})

	return l.Add(entry), l.leader.MarkedView()
}

// snapshot returns the state of the leader.
func (l *ledger) snapshot() *bytes.Buffer {
	l.applying.Lock()
	defer l.applying.Unlock()

	snapshot := l.leader.Snapshot()
	defer snapshot.Release()

	var encoded bytes.Buffer
	if err := snapshot.Write(&encoded); err != nil {
		l.w.Fail("ledger", "cannot write a snapshot: %v", err)
	}

	return &encoded
}
