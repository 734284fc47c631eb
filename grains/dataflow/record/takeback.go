package record

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// TakeBack removes the elements that the entries name from their sets. It skips the sets that this node does not declare.
func TakeBack(ctx context.Context, e wire.Engine, entries map[string]struct{}) error {
	ctx = variable.WithLevel(ctx, variable.Majority) // the nearest replica may lack an element, and no later run looks again
	place := wire.NewPlace(encoded{e, Kind()})
	writes := map[wire.ID][][]string{}
	bytes := map[wire.ID]int{}
	for entry := range entries {
		id, elem, ok := Element(entry)
		if _, declared := e.Hosted(id.Kind()); !ok || !declared {
			continue
		}

		bytes[id] += len(entry)
		if writes[id] == nil || bytes[id] > takeBackBytes {
			writes[id] = append(writes[id], nil)
			bytes[id] = len(entry)
		}

		last := &writes[id][len(writes[id])-1]
		*last = append(*last, elem)
	}

	for id, all := range writes {
		for _, elems := range all {
			if err := variable.By[string](variable.Set[string](id.Kind())).At(place, id.Key()).Remove(ctx, elems...); err != nil {
				return err
			}
		}
	}

	return nil
}

// takeBackBytes of entries are taken back by one write.
const takeBackBytes = 16 << 10

// encoded is an engine at which the elements of every set are their encodings, as those of a record are.
type encoded struct {
	wire.Engine
	kind wire.Kind
}

func (e encoded) Hosted(string) (wire.Kind, bool) { return e.kind, true }
