package regions

import (
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// variables has the declarations of the global variables. All elements and values are the ids of writes.
type variables struct {
	// Each variable of these two families is written once, so no later write repairs a loss. A pin has one replica per region.
	notes, pins variable.Family[string, *variable.SetHandle[int64]]

	// Each post adds itself to these three, and may remove an earlier one from open.
	posts, open variable.Var[*variable.SetHandle[int64]]
	count       variable.Var[*variable.CounterHandle]

	// A form has some registers, and some keys of a map.
	fields variable.Family[string, *variable.RegisterHandle[int64]]
	rows   variable.Family[string, *variable.MapHandle[int64, int64]]

	// Diaries are deleted while they are written.
	diaries variable.Family[string, *variable.SetHandle[int64]]
}

func declare(replicas int) variables {
	options := []variable.Option{variable.Global, variable.Replicas(replicas)}

	return variables{
		notes:   variable.By[string](variable.Set[int64]("notes", options...)),
		pins:    variable.By[string](variable.Set[int64]("pins", variable.Global, variable.Replicas(1))),
		posts:   variable.Set[int64]("posts", options...),
		open:    variable.Set[int64]("open", options...),
		count:   variable.Counter("count", options...),
		fields:  variable.By[string](variable.Register[int64]("fields", options...)),
		rows:    variable.By[string](variable.Map[int64, int64]("rows", options...)),
		diaries: variable.By[string](variable.Set[int64]("diaries", options...)),
	}
}

func (v variables) kinds(withPins bool) []wire.Kind {
	id := wire.IntCodec[int64]()
	kinds := []wire.Kind{
		variable.SetKindBy(v.notes, id), variable.SetKind(v.posts, id), variable.SetKind(v.open, id), variable.CounterKind(v.count),
		variable.RegisterKindBy(v.fields, id), variable.MapKindBy(v.rows, id, id), variable.SetKindBy(v.diaries, id),
	}
	if withPins {
		kinds = append(kinds, variable.SetKindBy(v.pins, id))
	}

	return kinds
}
