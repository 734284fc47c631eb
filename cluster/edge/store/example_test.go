package store

import (
	"context"
	"fmt"
	"log"
)

// A batch is written whole and in order. Load returns what is left, sorted by key. Give such a store to edge.Config.Store.
func ExampleNewMemory() {
	ctx := context.Background()
	s := NewMemory()
	defer s.Close()

	batch := []Record{{Key: "tea", Value: []byte("2")}, {Key: "milk", Value: []byte("1")}, {Key: "tea"}} // a nil value deletes
	if err := s.Write(ctx, batch, true); err != nil {
		log.Fatal(err)
	}
	err := s.Load(ctx, func(key string, value []byte) error {
		fmt.Printf("%s: %s\n", key, value)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: milk: 1
}
