package presence

import (
	"context"
	"fmt"
	"log"

	"github.com/martinelli-go/martinelli/grains/variable"
)

// A member shows its cursor, and follows those of the others.
func ExampleFamily_Enter() {
	type Cursor struct{ Line, Column int32 }
	cursors := By[string](Of[Cursor]("cursors")) // in a program, declare both at package level, and run go generate

	var client variable.Place // a silo, a client or a device
	ctx := context.Background()
	me, err := cursors.Enter(ctx, client, "doc-17")
	if err != nil {
		log.Fatal(err)
	}
	defer me.Leave()

	if err := me.Set(Cursor{Line: 3}); err != nil {
		log.Print(err)
	}
	for others, err := range me.Others(ctx) {
		if err != nil {
			log.Print(err) // a refusal ends the loop
		}
		for _, other := range others {
			fmt.Println(other.Principal, "is in line", other.Value.Line)
		}
	}
}
