package text

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/papers"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file is the child process of each silo in the parts devices and typing. silos.go starts it.

const siloRole = "text-silo"

// request has a silo type into a text. Without keystrokes, the silo answers with the text.
type request struct {
	Key                string
	Keystrokes, Length int
	Seed               uint64
}

// serve runs a silo, tells its URL for devices, and answers requests.
func serve(ctx context.Context, p *child.Parent) error {
	c := silo.Config{Grains: papers.Grains(), Secret: "known to all who run this benchmark"}
	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
		if err := rig.ServeHTTP(p, "ws", s.Edges(rig.Bearer)); err != nil {
			return err
		}
		return child.Answer(ctx, p, func(ctx context.Context, q request) (string, error) { return q.answer(ctx, s) })
	})
}

func (q request) answer(ctx context.Context, s *silo.Silo) (string, error) {
	if q.Keystrokes == 0 {
		return papers.Texts.At(s, q.Key).Value(ctx)
	}
	return "", q.typeAt(ctx, s, nil)
}
