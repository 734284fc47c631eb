package merging

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

func TestUpdatesSurviveABackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		root := t.TempDir()
		quiet := slog.New(slog.DiscardHandler)
		config := silo.Config{Grains: Grains(), DataDir: filepath.Join(root, "data"), Network: silo.NewNetwork(), Advertise: "a:1", Logger: quiet}
		s := must(silo.Start(ctx, config))
		require.NoError(t, errors.Join(board(s).Set(ctx, "t", first), board(s).Update(ctx, "t", retitle("saved"))))
		require.NoError(t, txn.Atomic(ctx, s, func(ctx context.Context) error { return board(s).Update(ctx, "t", finish) }))

		operator := must(cluster.Operate(ctx, cluster.Config{Silos: "a:1", Listen: "operator:1", Network: config.Network.Messages, Logger: quiet}, ""))
		must(operator.Backup(ctx, filepath.Join(root, "backup"), cluster.BackupOptions{}))
		operator.Close()
		require.NoError(t, s.Stop(ctx))

		config.DataDir = filepath.Join(root, "restored")
		config.Network = silo.NewNetwork()
		must(cluster.RestoreBackup(filepath.Join(root, "backup"), config.DataDir))
		s = must(silo.Start(ctx, config))
		defer func() { require.NoError(t, s.Stop(ctx)) }()

		require.NoError(t, board(s).Update(ctx, "t", func(t *Task) { t.Hours = 1 }))
		require.Equal(t, map[string]Task{"t": {Owner: "ada", Title: "saved", Done: true, Hours: 1}}, maps.Collect(must(board(s).All(ctx))))
	})
}

func TestAnUpdateDoesNotUndoAnErasure(t *testing.T) {
	inTeam(t, graintest.Config{Silos: 3}, func(t *testing.T, c *team) {
		c.update(c, retitle("secret"))
		ada := c.offline("ada", edge.Config{})
		c.update(ada, finish)
		done := must(must(c.Operator().Data(c.ctx)).Erase(c.ctx, []cluster.EraseKey{{Kind: "tasks", Key: "board"}}, cluster.EraseOptions{}))
		require.True(t, done.Erased)

		c.push(ada)
		require.ErrorIs(t, ada.Refused()[0], variable.ErrDeleted)
		require.Empty(t, slices.Collect(must(dataflow.On(c, Lines).All(c.ctx))))
	})
}

func TestTriggersAndMovesFollowUpdates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var seen atomic.Pointer[Task]
		trigger := dataflow.Trigger("seen", Moved, func(ctx context.Context, c grains.Caller) error {
			task, _, err := Moved.On(c).Get(ctx, "t")
			seen.Store(&task)
			return err
		})

		back := dataflow.Move("back", Moved, Old, func(e entry) entry { return e })
		kinds := slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return k.Name() == Move.Kind().Name() })
		c := graintest.Start(t, 1, append(kinds, trigger.Kind(), back.Kind()))
		ctx := t.Context()
		follow := func(want Task) {
			t.Helper()
			c.Advance(10 * time.Second)
			moved, _, err := Old.On(c).Get(ctx, "t")
			require.NoError(t, err)
			require.Equal(t, []Task{want, want}, []Task{moved, *seen.Load()})
		}

		require.NoError(t, Moved.On(c).Set(ctx, "t", first))
		follow(first)
		require.NoError(t, Moved.On(c).Update(ctx, "t", finish))
		follow(Task{Owner: "ada", Title: "first", Done: true})
		c.Kill(0)
		c.Restart(0)
		c.Settle()
		require.NoError(t, Moved.On(c).Update(ctx, "t", retitle("again")))

		follow(Task{Owner: "ada", Title: "again", Done: true})
		require.NoError(t, Moved.On(c).Remove(ctx, "t"))
		follow(Task{})
	})
}
