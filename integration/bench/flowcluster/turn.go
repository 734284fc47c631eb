package main

import (
	"context"
	"fmt"
	"os"
	"time"
)

// turnCommand, as the first argument, measures the five operators once, on new silos in the working directory.
const turnCommand = "turn"

// takeTurn is that command, and returns the exit code. The second argument has the elements, and the nanoseconds of each
// load. Its last line has the median latency and the two rates.
func takeTurn() int {
	var elements int
	var turn time.Duration
	var took times
	var many, one []float64
	err := site{".", os.Stderr}.withPipeline(context.Background(), func(ctx context.Context, p *pipeline) error {
		if _, err := fmt.Sscan(os.Args[len(os.Args)-1], &elements, &turn); err != nil {
			return err
		}
		if err := p.fill(ctx, elements); err != nil {
			return err
		}
		return p.loads(ctx, turn, &took, &many, &one)
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	fmt.Println(turnFigures, took.percentile(50), many[0], one[0])
	return 0
}

// turnFigures begins that line.
const turnFigures = "figures:"
