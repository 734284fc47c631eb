package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// serveCommand, as the first argument, makes the program a child of another; it is not for people. A role follows.
const (
	serveCommand = "serve"
	roleSilo     = "silo"
	roleDevices  = "devices"
)

func serve(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) error {
	switch {
	case len(args) == 4 && args[0] == roleSilo:
		return serveSilo(ctx, args[1], args[2], args[3], stdin, stdout)
	case len(args) == 3 && args[0] == roleDevices:
		return serveDevices(ctx, args[1], args[2], stdin, stdout)
	}
	return fmt.Errorf("no role %q", args)
}

// answer is the line that a child prints for each request.
type answer struct {
	Value int64
	Error string
}

// answerAll serves requests, one at a time, until stdin ends. That also ends the request that is being served.
func answerAll[R any](ctx context.Context, stdin io.Reader, stdout io.Writer, do func(context.Context, R) (int64, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	requests := make(chan R, 1) // one: the parent waits for each answer
	go func() {
		defer cancel()
		for in := json.NewDecoder(stdin); ; {
			var r R
			if in.Decode(&r) != nil {
				return
			}
			requests <- r
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-requests:
			value, err := do(ctx, r)
			a := answer{Value: value}
			if err != nil {
				a.Error = err.Error()
			}
			if err := json.NewEncoder(stdout).Encode(a); err != nil {
				return err
			}
		}
	}
}

// ask sends a request to a child, and waits for the answer.
func ask(ctx context.Context, p *child.Process, request any) (int64, error) {
	var a answer
	if err := p.AskJSON(ctx, request, &a, partTime); err != nil {
		return 0, err
	}
	if a.Error != "" {
		return 0, errors.New(a.Error)
	}
	return a.Value, nil
}
