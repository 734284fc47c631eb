package equipment

import (
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Defects has the cost of each defect in an organisation, in cents, by "ITEM/DEFECT".
var Defects = variable.By[string](variable.Map[string, int32]("defects"))

type defect = flow.Entry[string, flow.Entry[string, int32]]

// Damage is the sum of each organisation's defects. The page computes it from its own copy, so it includes offline changes.
var Damage = flow.SumBy("damage", flow.Each(Defects), func(d defect) string { return d.Key }, func(d defect) int32 { return d.Value.Value })

// Photos has the photos of inspections, by "ORG/PRINCIPAL/ID".
var Photos = files.Of("photos", files.Limits{Size: 10 << 20, Quota: 1 << 30})

// Album lists the photos of each organisation, as a map from photo key to item id.
var Album = variable.By[string](variable.Map[string, string]("album"))
