package state

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
)

// Memory keeps states in the memory of one process: for tests, and for what may be lost. Silos in one process can share
// it. Its zero value is ready for use.
type Memory struct {
	mu       sync.Mutex
	owners   map[grains.ID]uint64
	records  map[Entry]Record
	versions uint64
}

// Load implements [Provider].
func (m *Memory) Load(_ context.Context, by Owner, fields []Field) ([]Record, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if by.Token < m.owners[by.Grain] {
		return nil, ErrFenced
	}

	if m.owners == nil {
		m.owners = map[grains.ID]uint64{}
		m.records = map[Entry]Record{}
	}

	m.owners[by.Grain] = by.Token
	all := make([]Record, len(fields))
	for i, f := range fields {
		all[i] = m.records[Entry{by.Grain, f.Number}]
		all[i].Value = slices.Clone(all[i].Value)
	}

	return all, nil
}

// Save implements [Provider].
func (m *Memory) Save(_ context.Context, by Owner, f Field, r Record) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	at := Entry{by.Grain, f.Number}
	switch {
	case by.Token < m.owners[by.Grain]:
		return "", ErrFenced
	case r.Version != m.records[at].Version:
		return "", ErrChanged
	case r.Value == nil:
		delete(m.records, at)
		return "", nil
	}

	if m.records == nil {
		m.owners = map[grains.ID]uint64{}
		m.records = map[Entry]Record{}
	}

	m.versions++
	version := strconv.FormatUint(m.versions, 10)
	m.records[at] = Record{Version: version, Value: append([]byte{}, r.Value...)}

	return version, nil
}

// List implements [Lister].
func (m *Memory) List(_ context.Context, kind string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var all []Entry
		m.mu.Lock()
		for e := range m.records {
			if e.Grain.Kind() == kind {
				all = append(all, e)
			}
		}
		m.mu.Unlock()

		for _, e := range all {
			if !yield(e, nil) {
				return
			}
		}
	}
}
