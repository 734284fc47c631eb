package local_test

import (
	"log"

	"github.com/martinelli-go/martinelli/grains/state/local"
)

// Open the store before the silo starts, and close it after the silo has stopped.
func ExampleOpen() {
	store, err := local.Open("data/grains")
	if err != nil {
		log.Fatal(err)
	}

	// Run the silo here, with silo.Config{States: store}.
	if err := store.Close(); err != nil {
		log.Fatal(err)
	}
}
