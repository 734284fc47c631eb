package colocation

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// One in a hundred states changes between two backups, and a few are made and cleared.
func TestAChainOfIncrementalBackups(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"one ledger", "several ledgers"} {
		t.Run(layout, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				const members = 1500
				r := start(t, 4, layouts[layout]())
				random := rand.New(rand.NewPCG(1, 2))
				root := t.TempDir()
				r.fill()

				var all []cluster.Record
				for i := range members {
					all = append(all, cluster.Record{Kind: "Member", Key: fmt.Sprint(i), State: "profile", Value: fmt.Appendf(nil, `{"name":"%200d"}`, i)})
				}

				must(must(r.operator.Data(r.ctx)).Import(r.ctx, all, cluster.PutOptions{}))
				base := filepath.Join(root, "here", "full")
				whole := must(r.operator.Backup(r.ctx, base, cluster.BackupOptions{})).Files["ledger"].Size

				var lose atomic.Bool
				r.network.Messages.Tamper(func(_, to string, s actor.Service) (bool, time.Duration) {
					return to == "operator:1" && s == link.ServiceBackup && lose.Swap(false), 0
				})

				for _, day := range []string{"mon", "tue", "wed"} {
					for range members / 100 {
						require.NoError(t, GetMember(r, fmt.Sprint(random.IntN(members))).Set(r.ctx, Profile{Name: strings.Repeat(day, 60)}))
					}

					require.NoError(t, GetMember(r, fmt.Sprint(random.IntN(members))).Clear(r.ctx))
					require.NoError(t, GetMember(r, "0"+day).Set(r.ctx, ada))
					require.NoError(t, Likes.At(r, "ada").Add(r.ctx, day))
					must(GetShop(r, "acme").Earn(r.ctx, 1))
					dir := filepath.Join(root, "here", day)
					sent := int64(0)
					b := must(r.operator.Backup(r.ctx, dir, cluster.BackupOptions{Base: base, Progress: func(bytes int64) {
						if sent == 0 && day == "tue" {
							lose.Store(true) // the next pull is made twice
						}
						sent = bytes
					}}))

					t.Logf("%d bytes, %d stored, %d sent", whole, b.Changes["ledger"].Size, sent)
					require.False(t, lose.Load())
					require.Less(t, b.Changes["ledger"].Size, whole/50)
					require.Less(t, sent, whole/4)

					base = dir
				}

				require.NoError(t, os.Rename(filepath.Join(root, "here"), filepath.Join(root, "there")))
				last := filepath.Join(root, "there", "wed")
				full := t.TempDir()
				data := t.TempDir()
				must(r.operator.Backup(r.ctx, full, cluster.BackupOptions{}))
				require.Equal(t, collect(must(cluster.OpenBackup(full)).Records()), collect(must(cluster.OpenBackup(last)).Records()))

				must(cluster.RestoreBackup(last, data))
				require.NoError(t, os.RemoveAll(filepath.Join(root, "there")))

				next := start(t, 1, func(_ int, c *silo.Config) {
					c.Join = ""
					c.DataDir = data
					c.Memory = nil
				})
				require.EqualValues(t, 4, must(GetShop(next, "acme").Earn(r.ctx, 1)))
				require.Equal(t, ada, must(GetMember(next, "0tue").Get(r.ctx)))
				require.True(t, must(Likes.At(next, "ada").Contains(r.ctx, "wed")))

				_, err := next.operator.Backup(r.ctx, last, cluster.BackupOptions{Base: full})
				require.ErrorIs(t, err, cluster.ErrBackupBase)
				require.ErrorContains(t, err, "is of cluster")
				require.NoDirExists(t, last)
			})
		})
	}
}
