package crdt_test

import (
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
)

func ExampleText() {
	laptop, phone := crdt.NewText(), crdt.NewText()
	ann, bob := &crdt.Minter{Actor: 1}, &crdt.Minter{Actor: 2}
	first, _ := laptop.Splice(ann, 0, 0, "buy wine")
	phone.Join(first)

	hers, _ := laptop.Splice(ann, 4, 0, "red ") // both edit at the same time
	his, _ := phone.Splice(bob, 0, 3, "order")
	laptop.Join(his)
	phone.JoinTrace(hers, func(c crdt.TextChange) { fmt.Printf("%q at %d\n", c.Insert, c.Pos) })
	fmt.Println(phone.Value(), phone.Equal(laptop))
	// Output:
	// "red " at 6
	// order red wine true
}

func ExampleHistory() {
	column := crdt.NewMovableList(crdt.StringCodec[string]())
	ann := &crdt.Minter{Actor: 1}
	_, _ = column.Splice(ann, 0, 0, "pick", "press", "bottle")

	var history crdt.History[*crdt.MovableList[string]]
	move, _ := column.PrepareMove(ann, 2, 0)
	history.Record(column, move, false)
	column.Join(move)
	fmt.Println(column)

	column.Join(history.Undo(column, ann))
	fmt.Println(column)
	// Output:
	// [bottle pick press]
	// [pick press bottle]
}
