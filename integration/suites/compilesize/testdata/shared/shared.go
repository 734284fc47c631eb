// Package shared has one variable of each type, and a graph of five operators.
package shared

import (
	"cmp"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

type Item struct {
	Owner, Title string
	Cents        int64
}

var (
	Set         = variable.Set[Item]("set")
	RWSet       = variable.RWSet[Item]("rw-set")
	Map         = variable.Map[string, Item]("map")
	Register    = variable.Register[Item]("register")
	List        = variable.List[Item]("list")
	MovableList = variable.MovableList[Item]("movable-list")
	Text        = variable.Text("text")
	Counter     = variable.Counter("counter")
	GCounter    = variable.GCounter("g-counter")
	Bounded     = variable.BoundedCounter("bounded")
	EWFlag      = variable.EWFlag("ew-flag")
	DWFlag      = variable.DWFlag("dw-flag")
)

// The handles of these give out typed states, whose engines are generic.
var (
	GSet       = variable.GSet[Item]("g-set")
	MVRegister = variable.MVRegister[Item]("mv-register")
	ORMap      = variable.ORMap[string, *crdt.CounterStore]("or-map")
	Of         = variable.Of[*crdt.MaxRegister[int64]]("of")
)

var (
	priced  = flow.Filter("priced", flow.From(Set), func(i Item) bool { return i.Cents > 0 })
	taxed   = flow.Map("taxed", priced, func(i Item) Item { return Item{i.Owner, i.Title, i.Cents * 6 / 5} })
	Dearest = flow.TopBy("dearest", taxed, owner, 3, func(a, b Item) int { return cmp.Compare(a.Cents, b.Cents) })
	Sums    = flow.SumBy("sums", taxed, owner, func(i Item) int64 { return i.Cents })
	Alike   = flow.Join("alike", taxed, owner, flow.From(RWSet), owner)
)

func owner(i Item) string { return i.Owner }
