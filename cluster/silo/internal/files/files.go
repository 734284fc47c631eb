package files

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Version is the name and value that silos with a file store publish in the membership table, so that other silos know that they
// have one.
var Version = view.Pair{Name: "files", Value: "1"}

const (
	sweepEvery = time.Minute
	// requestTimeout is how long another silo may take to report which object names it uses, and the provider to return its
	// marker, the small object that shows that it has this cluster's files.
	requestTimeout = 5 * time.Second
)

// Config is what [Files] depends on.
type Config struct {
	Self     *identity.Self
	Life     *lifetime.Life
	Health   *health.Health
	Kinds    map[string]wire.Kind
	Ledger   txnhost.Directory
	Provider seam.Provider
}

// Files connects the file stores to one incarnation.
type Files struct {
	Config
	// Host implements uploads and downloads. It is nil if the build has no file store. Package seam has the interfaces between it
	// and the silo.
	Host seam.Host
	// Storage holds the contents of this cluster's files.
	Storage *Storage
	// BackingUp reports whether this silo holds snapshots for a backup. Set it before Serve is called.
	BackingUp func() bool
}

// StoreIn returns one of the file stores among the kinds, or nil if there is none.
func StoreIn(kinds map[string]wire.Kind) *seam.Store {
	for _, k := range kinds {
		if store := seam.StoreOf(k); store != nil {
			return store
		}
	}

	return nil
}

// New returns the Files of an incarnation. It starts nothing.
func New(c Config) *Files {
	s := &Files{Config: c, Storage: &Storage{provider: c.Provider, cluster: c.Self.Store.Cluster(), ledger: c.Ledger}}
	if store := StoreIn(c.Kinds); store != nil {
		s.Host = store.NewHost(seam.Silo{
			Life: c.Life.Context(), Kinds: c.Kinds, Provider: s.Storage, Change: s.change, Scan: s.scan, InUse: s.inUse,
		})
	}

	return s
}

// Check returns an [*Elsewhere] if the provider is not the one that has the cluster's files. A provider that does not answer
// passes the check, because the rest of the application must not depend on it.
func (s *Files) Check(ctx context.Context) error {
	if s.Host == nil {
		return nil
	}
	if wrongProvider, ok := errors.AsType[*Elsewhere](s.Storage.check(ctx)); ok {
		return wrongProvider
	}

	return nil
}

// Start begins to remove contents that belong to no file, and to watch the provider.
func (s *Files) Start() {
	if s.Host == nil {
		return
	}

	s.Health.Watch(s.Host.Examine)
	s.Health.Watch(func(f *wire.Findings) {
		s.Storage.timeouts.stalls.Report(f, wire.Trouble{
			Area: wire.AreaProvider, Name: "files", What: "transfers stall at the storage of files",
			Next: "Check the load of the servers or the disk of Config.Files, and the network between them and this silo",
		})
	})

	s.Health.Poll(health.ExamineEvery, wire.Trouble{
		Area: wire.AreaProvider, Name: "files", What: "the storage of files does not answer, so nothing is uploaded or downloaded",
		Next: "See whether the servers or the disk of Config.Files work, and whether this silo reaches them",
	}, func(ctx context.Context, _ *wire.Findings) error { return s.Storage.ping(ctx) })

	sweepFailures := s.Health.Chore("files", "the bytes of deleted files cannot be removed", "See whether all silos answer, and may delete at Config.Files")

	// All silos run this loop, and the first silo with a file store collects the garbage. Host.Tidy removes the contents that
	// this silo itself replaces or deletes. Host.Sweep removes what any silo has left behind.
	sweep := func() {
		var err error
		if all := s.hostingSilos(); len(all) > 0 && all[0].ID == s.Self.ID {
			err = s.Host.Sweep(s.Life.Context())
		}
		sweepFailures.NoteFor(err, 3*sweepEvery)
	}

	for _, loop := range []func(){s.Host.Tidy, func() { s.Life.Repeat(sweepEvery, sweep) }} {
		s.Life.Go(func() { wire.RunOrAbandon(s.Life.Context(), loop) }) // A provider may hang.
	}
}

// hostingSilos returns the live silos that have a file store.
func (s *Files) hostingSilos() []view.Member {
	live := slices.Clone(s.Self.Views.Current().Living())
	return slices.DeleteFunc(live, func(m view.Member) bool { return versions.Setting(m, Version.Name) == "" })
}

// inUse is seam.Silo.InUse. It asks all silos with a file store which of the object names they still use, so that those contents
// are not removed.
func (s *Files) inUse(ctx context.Context, names []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	var mu sync.Mutex
	var group errgroup.Group
	used := s.usedHere(names)
	for _, m := range s.hostingSilos() {
		if m.ID == s.Self.ID {
			continue
		}

		group.Go(func() error {
			answer, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: m.Addr, Silo: true}, link.ServiceFiles, []byte(strings.Join(names, " ")))
			if err != nil {
				return fmt.Errorf("silo %s does not report which files it reads: %w", m.Addr, err)
			}

			mu.Lock()
			defer mu.Unlock()

			used = append(used, strings.Fields(string(answer))...)
			return nil
		})
	}

	err := group.Wait()
	return used, err
}

// usedHere returns those of the object names that this silo uses. While it holds snapshots for a backup, that is all of them.
func (s *Files) usedHere(names []string) []string {
	switch {
	case s.BackingUp():
		return slices.Clone(names)
	case s.Host == nil:
		return nil
	}

	return s.Host.InUse(names)
}

// Serve is the handler of link.ServiceFiles.
func (s *Files) Serve(_ context.Context, names []byte) ([]byte, error) {
	return []byte(strings.Join(s.usedHere(strings.Fields(string(names))), " ")), nil
}
