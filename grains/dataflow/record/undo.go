package record

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// TakeBack undoes the writes of a process: it removes the elements of the entries from their sets. It skips the sets that this
// node does not declare.
func TakeBack(ctx context.Context, e wire.Engine, entries map[string]struct{}) error {
	ctx = variable.WithLevel(ctx, variable.Majority) // the nearest replica may lack an element, and no later run checks again
	place := wire.NewPlace(encodedEngine{e, Kind()})
	writes := map[wire.ID][][]string{}
	bytes := map[wire.ID]int{}
	for entry := range entries {
		id, elem, ok := Element(entry)
		if _, declared := e.Hosted(id.Kind()); !ok || !declared {
			continue
		}

		bytes[id] += len(entry)
		if writes[id] == nil || bytes[id] > maxRemoveBytes {
			writes[id] = append(writes[id], nil)
			bytes[id] = len(entry)
		}

		last := &writes[id][len(writes[id])-1]
		*last = append(*last, elem)
	}

	for id, batches := range writes {
		for _, elems := range batches {
			if err := variable.By[string](variable.Set[string](id.Kind())).At(place, id.Key()).Remove(ctx, elems...); err != nil {
				return err
			}
		}
	}

	return nil
}

// maxRemoveBytes limits the size of the entries whose elements one write removes.
const maxRemoveBytes = 16 << 10

// encodedEngine is an engine that treats the elements of every set as encoded bytes, like the elements of a record.
type encodedEngine struct {
	wire.Engine
	kind wire.Kind
}

func (e encodedEngine) Hosted(string) (wire.Kind, bool) { return e.kind, true }
