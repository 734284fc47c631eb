package state_test

import (
	"context"
	"fmt"
	"log"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// This is what silos do with a provider when a grain moves. Once the new owner has loaded, the old one cannot save.
func ExampleProvider() {
	ctx := context.Background()
	var provider state.Provider = &state.Memory{}
	name := state.Field{Number: 1, Name: "name"}
	old := state.Owner{Grain: statetest.ID("ada"), Token: 1}
	next := state.Owner{Grain: old.Grain, Token: 2}

	for _, owner := range []state.Owner{old, next} {
		if _, err := provider.Load(ctx, owner, []state.Field{name}); err != nil {
			log.Fatal(err)
		}
	}
	_, err := provider.Save(ctx, old, name, state.Record{Value: []byte("late")})
	fmt.Println(err)
	_, err = provider.Save(ctx, next, name, state.Record{Value: []byte("Ada")})
	fmt.Println(err)
	// Output:
	// the grain has another owner
	// <nil>
}

// The states of one kind move out of the ledger, and all others stay there.
func ExampleMove() {
	var carts state.Provider = &state.Memory{} // in production, a provider such as postgres.New returns
	states := state.ByKind(map[string]state.Provider{
		"shop.Cart": state.Move(state.Ledger, carts),
		"":          state.Ledger,
	})

	_ = states // the silo.Config.States of each silo, until siloctl migrations says that the move is done
}
