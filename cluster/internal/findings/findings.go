// Package findings lets a silo.Service of this module report its own health warnings and metrics while it runs. The silo gives
// each service a context with a [Source], and the service registers its reporting function there with [Report].
package findings

import (
	"context"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Source holds the reporting function of one service. The zero value reports nothing.
type Source struct {
	examine atomic.Pointer[func(*wire.Findings)]
}

type key struct{}

// In returns a context that carries s, to be passed to the service.
func (s *Source) In(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, s) }

// Examine adds the service's current health warnings and metrics to f.
func (s *Source) Examine(f *wire.Findings) {
	if examine := s.examine.Load(); examine != nil {
		(*examine)(f)
	}
}

// Report registers examine, which the silo calls whenever it checks its health. ctx must be the context of a service.
func Report(ctx context.Context, examine func(*wire.Findings)) {
	ctx.Value(key{}).(*Source).examine.Store(&examine)
}
