package bootstrap

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo with a backup bootstraps a cluster by itself. If two silos did so, there would be two clusters. So the startup first
// calls RestoreAlone, which asks the silos of Config.Join. WatchRivals keeps asking afterwards, to cover the silos that did not
// answer.

// Rival is the error for a conflicting silo: a silo of Config.Join that restores a backup too, or that belongs to an unrelated
// cluster. Its presence means that a backup must not be restored. Applications get it as a silo.SecondRestore.
type Rival struct{ Addr, Cluster string }

func (r *Rival) Error() string {
	return "silo " + r.Addr + " bootstraps another cluster, or belongs to one"
}

// bootstrapAnswer is the answer to link.ServiceFounding.
type bootstrapAnswer struct {
	consensus.Answer
	Restores bool `json:"restores,omitempty"` // the silo has a backup, and has not bootstrapped a cluster yet
}

// ServeFounding is the handler of link.ServiceFounding. It reports this store's progress in bootstrapping (founding, in exported
// names) or joining a cluster.
func (s *Joiner) ServeFounding(context.Context, []byte) ([]byte, error) {
	restores := s.Restore.Pending() // read before the answer, because the backup is removed after the bootstrap
	a := s.Self.Store.Answer()
	return json.Marshal(bootstrapAnswer{a, restores && a.ClusterID == ""})
}

// RestoreAlone refuses to bootstrap a cluster from a backup beside another cluster. Each silo starts answering before it asks, so
// of two silos that reach each other, at least one is refused.
func (s *Joiner) RestoreAlone(ctx context.Context) error {
	if _, hasCluster := s.Self.Store.Founded(); hasCluster || !s.Restore.Pending() {
		return nil
	}

	m, err := backup.Read(backup.Pending(s.Dir.Path))
	if err != nil {
		return fmt.Errorf("silo: bootstrapping a cluster from a backup: %w", err)
	}
	if other := s.findConflictingSilo(ctx, m.Cluster); other != nil {
		return other
	}

	return nil
}

// findConflictingSilo looks for a silo of Config.Join that restores a backup, or that belongs neither to this cluster nor to
// sourceCluster, the cluster that was backed up.
func (s *Joiner) findConflictingSilo(ctx context.Context, sourceCluster string) *Rival {
	addrs, _, _ := s.resolveJoin(ctx) // a name may not resolve before the first silo serves
	members := cmp.Or(s.Self.Views.Current(), &view.Table{})
	addrs = slices.DeleteFunc(s.withoutSelf(addrs), func(addr string) bool {
		m, isMember := members.At(addr)
		return isMember && m.Alive()
	})
	s.Self.Node.Resolve(ctx, addrs...) // each silo is asked only once

	ctx, cancel := context.WithTimeout(ctx, 2*identity.AskTimeout)
	defer cancel()

	other, _ := errors.AsType[*Rival](lifetime.AtOnce(addrs, func(addr string) error {
		var a bootstrapAnswer
		b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceFounding, nil)
		if foreign, ok := errors.AsType[*actor.Foreign](err); ok {
			a.ClusterID = foreign.Cluster
		} else if err != nil || json.Unmarshal(b, &a) != nil || a.StoreID == string(s.Self.ID) {
			return nil
		}
		if a.Restores || a.ClusterID != "" && a.ClusterID != sourceCluster && a.ClusterID != s.Self.Store.Cluster() {
			return &Rival{addr, a.ClusterID}
		}
		return nil
	}))
	return other
}

// RivalsEvery is how often the silo that has bootstrapped a restored cluster looks for a second cluster.
const RivalsEvery = 15 * time.Second

// WatchRivals reports a second cluster that could not be refused, because the silo that bootstrapped it did not reach this silo.
// sourceCluster is the cluster that was backed up, if any. Only the silo that has bootstrapped a restored cluster watches.
func (s *Joiner) WatchRivals(sourceCluster string) {
	if f, _ := s.Self.Store.Founded(); sourceCluster == "" || len(f.Founders) == 0 {
		return
	}

	warning := wire.Trouble{
		Area: wire.AreaSilo, Name: "restore", What: "Config.Join names a silo of another cluster, so the backup may have been restored twice",
		Next: "Keep one cluster. Stop the silos of the other, set their directories aside, and start them with empty ones",
	}

	s.Health.Poll(RivalsEvery, warning, func(ctx context.Context, f *wire.Findings) error {
		if other := s.findConflictingSilo(ctx, sourceCluster); other != nil && other.Cluster != "" {
			found := warning
			found.Cause = fmt.Sprintf("%s belongs to cluster %s", other.Addr, other.Cluster)
			f.Trouble(found)
		}

		return nil
	})
}
