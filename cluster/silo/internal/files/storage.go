package files

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Storage wraps the provider that stores the contents of files. It puts the cluster's id before each object name, and checks the
// marker before it uses the provider. So a silo with a wrong Config.Files fails, and does not mistake missing contents for deleted
// files. Its methods as a seam.Provider are in transfer.go.

// markerKey is the record with the full name of the cluster's marker: a small object that is stored before the first file. A
// provider without it is not the one that has the files. A restored cluster inherits the record, and replaces it. The record's
// value is the name as plain text.
var markerKey = commit.StateKey{Grain: wire.NewID("martinelli.files", "marker"), State: wire.PlaceState}

const markerText = "Silos recognise the place of their cluster's files by this marker.\n"

// Elsewhere is the error for a provider that is not the one that has the cluster's files.
type Elsewhere struct{ Marker string }

func (e *Elsewhere) Error() string {
	return fmt.Sprintf("this silo's storage lacks the marker %s, so the cluster's files are elsewhere, or lost. Give all silos the storage that has them. "+
		"To move them, take a backup and restore it with the new setting. To go on without them, store any text under that name", e.Marker)
}

// Storage is the part of a provider that belongs to one cluster. It is a seam.Provider.
type Storage struct {
	provider    seam.Provider
	cluster     string
	ledger      txnhost.Directory
	markerFound atomic.Bool // the last ping that was answered has found the marker
	timeouts    timeouts
}

// StorageOf returns the Storage of a cluster that no longer runs, only for [Storage.BackUp]. ledger is that cluster's ledger 0.
func StorageOf(provider seam.Provider, cluster string, ledger *commit.Ledger) (*Storage, error) {
	s := &Storage{provider: provider, cluster: cluster, ledger: txnhost.Directory{Ledger: ledger}}
	if !strings.HasPrefix(s.marker(), cluster+"/") {
		return nil, fmt.Errorf("cluster %s had not finished restoring its files: restore its backup again", cluster)
	}

	return s, nil
}

// marker returns the name of the marker. It is empty until the cluster stores its first file.
func (s *Storage) marker() string {
	_, value, _ := s.ledger.Ledger.Get(markerKey)
	return string(value)
}

// IsUsed reports whether the cluster has ever stored a file.
func (s *Storage) IsUsed() bool { return s.marker() != "" }

func (s *Storage) newName() string {
	var random [16]byte
	_, _ = rand.Read(random[:]) // It cannot fail.
	return s.cluster + "/" + seam.NewName(random)
}

// ensureMarker gives the cluster a marker, unless it has one of its own. A restored cluster has a different id, so the marker
// that it has inherited does not count. The object is stored before the ledger names it. If several silos race, the first to
// change the record wins, and the others delete their objects.
func (s *Storage) ensureMarker(ctx context.Context) error {
	isOwn := func(marker string) bool { return strings.HasPrefix(marker, s.cluster+"/") }
	if isOwn(s.marker()) {
		return nil
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	name := s.newName()
	if err := s.provider.Put(withCreateFolder(ctx), name, strings.NewReader(markerText), int64(len(markerText))); err != nil {
		return err
	}

	err := s.ledger.Change(ctx, []commit.StateKey{markerKey}, func(values [][]byte) error {
		if !isOwn(string(values[0])) {
			values[0] = []byte(name)
		}
		return nil
	})
	if err == nil && s.marker() != name { // Another upload was first.
		err = s.provider.Delete(ctx, name)
	}

	return err
}

// ping reads the marker, and returns an [*Elsewhere] if the provider lacks it. Without a marker it asks for a random object name,
// only to see whether the provider answers.
func (s *Storage) ping(ctx context.Context) error {
	// A restored cluster gets its own marker here.
	if s.IsUsed() {
		if err := s.ensureMarker(ctx); err != nil {
			return err
		}
	}

	marker := s.marker()
	content, err := s.provider.Get(ctx, cmp.Or(marker, s.newName()), 0)
	switch {
	case err == nil:
		s.markerFound.Store(true)
		_, err = io.Copy(io.Discard, content) // A server may send its headers and then stall.
		return errors.Join(err, content.Close())
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case marker != "":
		s.markerFound.Store(false)
		return &Elsewhere{marker}
	}

	return nil
}

// check is a ping that ends after requestTimeout, even if the provider ignores its context.
func (s *Storage) check(ctx context.Context) error {
	return s.timeouts.run(ctx, requestTimeout, func(w *watchdog) error { return s.ping(w) })
}

// withProviderName calls use with the full object name that the contents have at the provider. It returns an [*Elsewhere] if the
// provider lacks the marker. The caller has checked the name with seam.CheckName.
func (s *Storage) withProviderName(ctx context.Context, name string, use func(name string) error) error {
	if !s.markerFound.Load() {
		if err := s.ensureMarker(ctx); err != nil {
			return err
		}
		if err := s.ping(ctx); err != nil {
			return err
		}
	}

	err := use(s.cluster + "/" + name)
	if errors.Is(err, fs.ErrNotExist) { // The whole storage may have gone since the last ping.
		return cmp.Or(s.ping(ctx), err)
	}

	return err
}
