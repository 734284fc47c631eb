package founding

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

// A silo with a backup founds a cluster by itself. If two silos did so, there would be two clusters. So the start calls
// RestoreAlone first, which asks the silos of Config.Join. WatchRivals goes on asking afterwards, for those that did not
// answer.

// Rival is a silo beside which a backup must not be restored. Applications get it as a silo.SecondRestore.
type Rival struct{ Addr, Cluster string }

func (r *Rival) Error() string {
	return "silo " + r.Addr + " founds another cluster, or belongs to one"
}

// foundingAnswer is the answer to link.ServiceFounding.
type foundingAnswer struct {
	consensus.Answer
	Restores bool `json:"restores,omitempty"` // the silo has a backup, and has founded nothing yet
}

// ServeFounding is the handler of link.ServiceFounding.
func (s *Joiner) ServeFounding(context.Context, []byte) ([]byte, error) {
	restores := s.Restore.Pending() // before the answer: the backup goes after the founding
	a := s.Self.Store.Answer()
	return json.Marshal(foundingAnswer{a, restores && a.ClusterID == ""})
}

// RestoreAlone refuses to found a cluster from a backup beside another one. Each silo answers before it asks, so of two that
// reach each other at least one is refused.
func (s *Joiner) RestoreAlone(ctx context.Context) error {
	if _, founded := s.Self.Store.Founded(); founded || !s.Restore.Pending() {
		return nil
	}

	m, err := backup.Read(backup.Pending(s.Dir.Path))
	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: %w", err)
	}
	if other := s.rival(ctx, m.Cluster); other != nil {
		return other
	}

	return nil
}

// rival looks for a silo of Config.Join that restores a backup, or belongs to neither this cluster nor from, the one that
// was backed up.
func (s *Joiner) rival(ctx context.Context, from string) *Rival {
	addrs, _, _ := s.resolveJoin(ctx) // a name may not resolve before the first silo serves
	members := cmp.Or(s.Self.Views.Current(), &view.Table{})
	addrs = slices.DeleteFunc(s.others(addrs), func(addr string) bool {
		m, member := members.At(addr)
		return member && m.Alive()
	})
	s.Self.Node.Resolve(ctx, addrs...) // each silo is asked only once

	ctx, cancel := context.WithTimeout(ctx, 2*identity.AskTimeout)
	defer cancel()

	other, _ := errors.AsType[*Rival](lifetime.AtOnce(addrs, func(addr string) error {
		var a foundingAnswer
		b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceFounding, nil)
		if foreign, ok := errors.AsType[*actor.Foreign](err); ok {
			a.ClusterID = foreign.Cluster
		} else if err != nil || json.Unmarshal(b, &a) != nil || a.StoreID == string(s.Self.ID) {
			return nil
		}
		if a.Restores || a.ClusterID != "" && a.ClusterID != from && a.ClusterID != s.Self.Store.Cluster() {
			return &Rival{addr, a.ClusterID}
		}
		return nil
	}))
	return other
}

// RivalsEvery is how often the founder of a restored cluster looks for another one.
const RivalsEvery = 15 * time.Second

// WatchRivals reports a second cluster that could not be refused, because its founder did not reach this one. from is the
// cluster that was backed up, if any. Only the founder of a restored cluster watches.
func (s *Joiner) WatchRivals(from string) {
	if f, _ := s.Self.Store.Founded(); from == "" || len(f.Founders) == 0 {
		return
	}

	t := wire.Trouble{
		Area: wire.AreaSilo, Name: "restore", What: "Config.Join names a silo of another cluster, so the backup may have been restored twice",
		Next: "Keep one cluster. Stop the silos of the other, set their directories aside, and start them with empty ones",
	}

	s.Health.Poll(RivalsEvery, t, func(ctx context.Context, f *wire.Findings) error {
		if other := s.rival(ctx, from); other != nil && other.Cluster != "" {
			found := t
			found.Cause = fmt.Sprintf("%s belongs to cluster %s", other.Addr, other.Cluster)
			f.Trouble(found)
		}

		return nil
	})
}
