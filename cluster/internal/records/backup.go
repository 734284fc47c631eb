package records

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Backup reads the records (stored values as JSON) of a backup from its files, in memory that does not grow with their number.
type Backup struct {
	Catalog  *Catalog
	Manifest *backup.Manifest
	// Elsewhere lists the kinds whose grains.State fields and journals are stored by a provider other than the ledger.
	Elsewhere []string

	dir   string
	chain *backup.Chain
}

// OpenBackup verifies a backup, and reads its schemas.
func OpenBackup(dir string) (_ *Backup, err error) {
	b := &Backup{dir: dir}
	schemas := map[commit.StateKey][]byte{}
	b.chain, err = backup.Open(dir)
	if err != nil {
		return nil, err
	}

	b.Manifest = b.chain.Manifest
	err = b.eachState(func(w commit.Write) bool {
		// HomeOf recognizes the write that records that a kind is stored outside of the ledger.
		if kind, elsewhere := txnhost.HomeOf(w); elsewhere {
			b.Elsewhere = append(b.Elsewhere, kind)
		} else if w.Key.Grain.Kind() == builds.Key.Grain.Kind() {
			schemas[w.Key] = w.Value
		}

		return true
	})
	if err != nil {
		return nil, err
	}

	known, err := builds.Read(func(k commit.StateKey) (commit.Attempt, []byte, bool) { return commit.Attempt{}, schemas[k], true })
	b.Catalog = NewCatalog(known)
	return b, err
}

// Records yields the records of the wanted kinds: first those of grains and sagas, ordered by kind and key, and then the
// variables.
func (b *Backup) Records(wanted func(kind string) bool) iter.Seq2[Record, error] {
	return b.records(wanted, func(id wire.ID, states [][]byte) ([]Record, error) { return b.Catalog.ShowVariable(id, states...), nil })
}

// Converted is like Records, but asks silos to convert the values of variables.
func (b *Backup) Converted(ctx context.Context, ask Ask, wanted func(kind string) bool) iter.Seq2[Record, error] {
	reader := Reader{Catalog: b.Catalog, Ask: ask}
	return b.records(wanted, func(id wire.ID, states [][]byte) ([]Record, error) { return reader.ShowVariable(ctx, id, states...) })
}

func (b *Backup) records(wanted func(kind string) bool, render func(wire.ID, [][]byte) ([]Record, error)) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		more := true
		yieldAll := func(all []Record) bool {
			for i := 0; more && i < len(all); i++ {
				more = yield(all[i], nil)
			}
			return more
		}

		err := b.eachState(func(w commit.Write) bool {
			return !wanted(w.Key.Grain.Kind()) || yieldAll(b.Catalog.Show(w.Key, w.Value))
		})
		if err == nil && more {
			err = b.eachVariable(wanted, func(id wire.ID, states [][]byte) bool {
				all, err := render(id, states)
				if err != nil {
					yield(Record{}, err)
					more = false
				}

				return yieldAll(all)
			})
		}

		if err != nil && more {
			yield(Record{}, err)
		}
	}
}

// read opens one file of the backup and passes it to f.
func (b *Backup) read(name string, f func(*bufio.Reader) error) error {
	file, err := b.chain.File(name)
	if err != nil {
		return err
	}
	defer file.Close()

	if err := f(bufio.NewReaderSize(file, 64<<10)); err != nil {
		return fmt.Errorf("%s: %w", filepath.Join(b.dir, name), err)
	}

	return nil
}

func (b *Backup) eachState(visit func(commit.Write) bool) error {
	return b.read(backup.Ledger, func(r *bufio.Reader) error { return commit.SnapshotStates(r, visit) })
}

// eachVariable calls visit once for each variable, with all its states. The file contains the variables in order, followed by the
// few changes that only the ledger had. So the file is read twice. The first pass collects those trailing changes in memory.
func (b *Backup) eachVariable(wanted func(kind string) bool, visit func(wire.ID, [][]byte) bool) error {
	trailing := map[wire.ID][][]byte{}
	err := b.eachVariableRecord(func(r *backup.Record, inOrder bool) bool {
		if !inOrder && wanted(r.ID.Kind()) {
			trailing[r.ID] = append(trailing[r.ID], r.State)
		}
		return true
	})
	if err != nil {
		return err
	}

	var id wire.ID
	var states [][]byte
	more := true
	flush := func() {
		states = append(states, trailing[id]...)
		if more && len(states) > 0 {
			more = visit(id, states)
		}

		delete(trailing, id)
		states = nil
	}

	err = b.eachVariableRecord(func(r *backup.Record, inOrder bool) bool {
		if inOrder && r.ID != id {
			flush()
			id = r.ID
		}

		if inOrder && wanted(id.Kind()) {
			states = append(states, r.State)
		}

		return more && inOrder
	})
	if err != nil {
		return err
	}

	flush()
	for _, id = range slices.SortedFunc(maps.Keys(trailing), func(a, b wire.ID) int { return strings.Compare(a.String(), b.String()) }) {
		flush()
	}

	return nil
}

// eachVariableRecord calls visit for each record in the variables file. inOrder reports whether all records so far were in sorted
// order.
func (b *Backup) eachVariableRecord(visit func(r *backup.Record, inOrder bool) bool) error {
	return b.read(backup.Variables, func(reader *bufio.Reader) error {
		for last, inOrder := (*backup.Record)(nil), true; ; {
			r, err := backup.ReadRecord(reader)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}

			last, inOrder = r, inOrder && (last == nil || !r.Before(last))
			if !visit(r, inOrder) {
				return nil
			}
		}
	})
}
