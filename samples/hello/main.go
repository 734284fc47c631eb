// Command hello is one grain on one silo.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

//go:generate go tool grainc .

// Greeter greets the person whose name is its key.
type Greeter interface {
	grains.Keyed[string]
	Hello(ctx context.Context) (string, error)
}

type greeter struct {
	grains.Implements[Greeter]
	calls int // kept in memory while the grain is active
}

func (g *greeter) Hello(context.Context) (string, error) {
	g.calls++
	return fmt.Sprintf("Hello %s, this is call %d", g.Key(), g.calls), nil
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) (err error) {
	s, err := silo.Start(ctx, silo.Config{Grains: Grains()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Stop(ctx)) }()

	for range 2 {
		text, err := GetGreeter(s, "Ada").Hello(ctx)
		if err != nil {
			return err
		}
		fmt.Println(text)
	}

	return nil
}
