package shopper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// stage is the upload status of a photograph. It is the first byte of the photograph's record.
type stage byte

const (
	waiting  stage = 'w' // only this device has it
	sent     stage = 's' // the shop has accepted it, but it has not appeared in the node's wine.Photos yet
	listed   stage = 'l' // it is a copy of one that wine.Photos lists
	rejected stage = 'r' // the shop has rejected it; the record holds the reason instead of the bytes
)

type entry struct {
	stage stage
	data  []byte
}

// album keeps photographs on the device. They are not variables, because only a grain call can upload them.
type album struct {
	store   store.Store
	writeMu sync.Mutex // taken before mu

	mu      sync.Mutex
	entries map[wine.PhotoID]entry
}

func openAlbum(ctx context.Context, dir string) (*album, error) {
	s, err := store.Open(ctx, dir)
	if err != nil {
		return nil, fmt.Errorf("open the photographs: %w", err)
	}

	a := &album{store: s, entries: map[wine.PhotoID]entry{}}
	err = s.Load(ctx, func(key string, value []byte) error {
		if len(value) > 0 {
			a.entries[wine.PhotoID(key)] = entry{stage(value[0]), value[1:]}
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("load the photographs: %w", err), s.Close())
	}

	return a, nil
}

// all returns a copy of the entries. Their bytes are shared, and must not be changed.
func (a *album) all() map[wine.PhotoID]entry {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.entries)
}

// transition durably replaces the entry of a photograph, but only if it is still in oldStage. Stage zero stands for no entry.
func (a *album) transition(ctx context.Context, id wine.PhotoID, oldStage stage, newEntry entry) error {
	a.writeMu.Lock()
	defer a.writeMu.Unlock()

	if a.all()[id].stage != oldStage {
		return nil
	}

	record := store.Record{Key: string(id)}
	if newEntry.stage != 0 {
		record.Value = append([]byte{byte(newEntry.stage)}, newEntry.data...)
	}

	if err := a.store.Write(ctx, []store.Record{record}, true); err != nil {
		return fmt.Errorf("store photograph %.8s: %w", id, err)
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	a.entries[id] = newEntry
	if newEntry.stage == 0 {
		delete(a.entries, id)
	}

	return nil
}
