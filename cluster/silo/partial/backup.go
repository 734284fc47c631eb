package partial

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/restore"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file keeps backups in memory. It mirrors backups.Backups.captureAt and package restore.

// Backup is the ledger and the variables of a cluster at one position.
type Backup struct {
	// Manifest names the cluster and the silos that have taken part. The caller adds the silos that are missing.
	backup.Manifest

	ledger bytes.Buffer
	states []variablehost.Delta
}

// NewBackup captures a ledger, with the deltas that it keeps until the silos have stored them.
func NewBackup(cluster string, ledger *commit.Ledger) (*Backup, error) {
	snapshot := ledger.Snapshot()
	defer snapshot.Release()
	snapshot.Detach() // remove the data that is specific to this cluster

	b := &Backup{Manifest: backup.Manifest{Cluster: cluster, Position: ledger.Pos()}}
	err := snapshot.Write(&b.ledger)
	if err != nil {
		return nil, err
	}

	// EachOwed visits the deltas that some silo has not stored yet.
	return b, snapshot.EachOwed(func(d commit.Delta) error { return b.add(d.Variable, d.Bytes) })
}

func (b *Backup) add(id wire.ID, state []byte) error {
	b.states = append(b.states, variablehost.Delta{Variable: id, Bytes: slices.Clone(state)})

	return nil
}

// Capture adds the variables of a silo. The silo must stay at the position of the backup's ledger during the call.
func (b *Backup) Capture(ctx context.Context, s *Silo) error {
	stored, err := s.Variables.Capture(ctx)
	if err != nil {
		return err
	}

	b.Silos = append(b.Silos, string(s.ID))

	return errors.Join(stored.Each(b.add), stored.Release())
}

// Ledger returns the ledger with which a new cluster begins. The membership versions (views) of that cluster have greater numbers
// than firstView.
func (b *Backup) Ledger(kinds map[string]wire.Kind, cluster string, firstView uint64) (*commit.Ledger, error) {
	ledger := NewLedger(kinds, nil)
	err := ledger.Restore(bytes.NewReader(b.ledger.Bytes()))
	if err != nil {
		return nil, err
	}

	version, value, _ := ledger.Get(history.Key)
	ledgerHistory, err := history.Decode(value)
	if err != nil {
		return nil, err
	}

	pos := ledger.Pos()
	isPartial := restore.IsPartial(&b.Manifest, ledger, ledgerHistory)

	// Begin a new epoch (a period in the ledger's history), and record the restore. Resumed means that the ledger may have been
	// rolled back.
	ledgerHistory = ledgerHistory.Begin(pos, time.Now(), rand.Uint64())
	ledgerHistory.Resumed = true
	ledgerHistory.Origins = append(ledgerHistory.Origins, history.Restore{
		From: b.Cluster, Position: pos, At: time.Now().UTC(), Cluster: cluster, View: firstView, Partial: isPartial,
	})

	// Skip the client numbers (the prefixes of transaction ids) that the old cluster may still allocate.
	ledger.SkipClients(restore.SkippedClients)
	ledger.Apply(pos+1, ledgerHistory.Entry(version, ledger.NextClient()))

	return ledger, ledger.Halted()
}

// Load loads the variables into the silo that bootstraps the new cluster. Call it before that silo serves.
func (b *Backup) Load(ctx context.Context, s *Silo) error {
	for _, state := range b.states {
		err := s.Variables.Load(state.Variable, slices.Clone(state.Bytes))
		if err != nil {
			return err
		}
	}

	return s.Variables.Loaded(ctx)
}
