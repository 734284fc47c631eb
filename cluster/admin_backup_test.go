//go:build inside

package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAStepOfABackupNamesWhyItFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &actor.Network{}
		nodeOn(t, network, "old")
		nodeOn(t, network, "silent").Handle(link.ServiceBackup, func(context.Context, actor.Peer, []byte) ([]byte, error) {
			<-t.Context().Done()
			return nil, nil
		})
		b := &backupRun{Operator: &Operator{node: nodeOn(t, network, "operator")}}
		fails := func(ctx context.Context, addr, advice string) {
			t.Helper()
			_, err := b.askSilo(ctx, addr, link.BackupRequest{Op: link.BackupHold})
			require.ErrorIs(t, err, ErrUnreachable)
			require.ErrorContains(t, err, advice)
		}
		fails(t.Context(), "old", "release 0.1")
		fails(t.Context(), "gone", "see siloctl status, and try again")
		fails(t.Context(), "silent", "see siloctl status, and try again")

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		fails(short, "silent", "allow the backup more time")

		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		fails(cancelled, "silent", "was cancelled")
	})
}

// A backup is refused if a silo cannot tell whether it has stayed at the position, and after some tries if one never has.
func TestABackupRequiresThatAllHaveStayed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		goOn  link.BackupReply // of the second silo
		holds int32
		cause error
		says  string
	}{
		"earlier build": {link.BackupReply{Status: link.AdminOK}, 1, errOldBuild, "upgrade it"},
		"went on":       {link.BackupReply{Status: link.AdminLater, Detail: "it is late"}, maxCaptureAttempts, ErrNotNow, "it is late"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				network := &actor.Network{}
				members := []link.ReportMember{{ID: "a", Addr: "a", State: "active", Log: link.Voter}, {ID: "b", Addr: "b", State: "active", Log: link.Voter}}
				var holds atomic.Int32
				for _, addr := range []string{"a", "b"} {
					n := nodeOn(t, network, addr)
					n.Handle(link.ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) {
						return (&link.Report{Silo: view.SiloID(addr), Cluster: "ours", View: 3, Leads: addr == "a", Members: members}).Append(nil), nil
					})

					n.Handle(link.ServiceBackup, func(_ context.Context, _ actor.Peer, b []byte) ([]byte, error) {
						r, err := link.DecodeBackupRequest(b)
						if err != nil {
							return nil, err
						}

						reply := link.BackupReply{Status: link.AdminOK, Stayed: r.Op == link.BackupGoOn}
						if addr == "b" && r.Op == link.BackupHold {
							holds.Add(1)
						}
						if addr == "b" && r.Op == link.BackupGoOn {
							reply = c.goOn
						}

						return reply.Append(nil), nil
					})
				}

				o := &Operator{nodeOn(t, network, "operator"), []string{"a"}}
				dir := filepath.Join(t.TempDir(), "backup")
				_, err := o.Backup(t.Context(), dir, BackupOptions{})
				require.NoDirExists(t, dir, "a refused backup leaves nothing")
				require.ErrorIs(t, err, c.cause)
				require.ErrorContains(t, err, "backup b: ")
				require.ErrorContains(t, err, c.says)
				require.Equal(t, c.holds, holds.Load())
			})
		})
	}
}

// earlierSilo returns the Operator of a silo that knows neither outlines nor files. Its ledger has one state.
func earlierSilo(t *testing.T, kind string, value []byte) *Operator {
	ledger := commit.NewLedger(commit.Config{})
	key := commit.StateKey{Grain: wire.NewID(kind, "k"), State: seam.State}
	ledger.Apply(1, commit.EncodeEntry(commit.Register{}, commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: ledger.NextClient(), Seq: 1}, N: 1},
		Reads:   []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: value}},
	}))

	var snapshot bytes.Buffer
	require.NoError(t, ledger.Snapshot().Write(&snapshot))
	chunks := slices.Collect(slices.Chunk(snapshot.Bytes(), 1000))

	network := &actor.Network{}
	n := nodeOn(t, network, "a")
	n.Handle(link.ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) {
		members := []link.ReportMember{{ID: "a", Addr: "a", State: "active", Log: link.Voter}}
		return (&link.Report{Silo: "a", Cluster: "ours", View: 3, Leads: true, Members: members}).Append(nil), nil
	})

	n.Handle(link.ServiceBackup, func(_ context.Context, _ actor.Peer, b []byte) ([]byte, error) {
		r, err := link.DecodeBackupRequest(b)
		if err != nil {
			return nil, err
		}

		reply := link.BackupReply{Status: link.AdminOK, Stayed: true, End: int(r.Seq) == len(chunks)}
		if r.Part == link.BackupLedger && r.Seq > 0 {
			reply.Data = chunks[r.Seq-1]
		}

		return reply.Append(nil), nil
	})

	return &Operator{nodeOn(t, network, "operator"), []string{"a"}}
}

func TestABackupAfterARollbackLacksNoFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := earlierSilo(t, "files:photos", (&seam.Record{Name: seam.NewName([16]byte{1})}).Append(nil))
		base := t.TempDir()
		without, err := o.Backup(t.Context(), base, BackupOptions{WithoutFiles: true})
		require.NoError(t, err)
		require.Equal(t, &backup.Stored{LeftOut: true}, without.Stored)

		for _, options := range []BackupOptions{{}, {Partial: true}, {Base: base}} {
			_, err := o.Backup(t.Context(), t.TempDir(), options)
			require.ErrorIs(t, err, errNoFiles)
		}
	})
}

func TestAnIncrementalBackupOfASiloThatSendsEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := earlierSilo(t, "bank.Account", make([]byte, 2500))
		base, dir := t.TempDir(), t.TempDir()
		full, err := o.Backup(t.Context(), base, BackupOptions{})
		require.NoError(t, err)
		_, err = o.Backup(t.Context(), dir, BackupOptions{Base: base})
		require.NoError(t, err)

		next, err := VerifyBackup(dir)
		require.NoError(t, err)
		require.Equal(t, full.Files, next.Files)
		require.EqualValues(t, 2, next.Changes["ledger"].Size)
	})
}

func nodeOn(t *testing.T, network *actor.Network, addr string) *actor.Node {
	n, err := actor.Start(actor.Config{Network: network, Addr: addr, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
	return n
}
