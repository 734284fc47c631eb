// Package findings lets a silo.Service of this module report troubles and figures in its own words, while it runs. The silo
// gives each service a context with a [Source], and the service registers its function there with [Report].
package findings

import (
	"context"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Source is what one service reports. The zero value reports nothing.
type Source struct {
	examine atomic.Pointer[func(*wire.Findings)]
}

type key struct{}

// In returns the context for the service.
func (s *Source) In(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, s) }

// Examine adds what the service reports now.
func (s *Source) Examine(f *wire.Findings) {
	if examine := s.examine.Load(); examine != nil {
		(*examine)(f)
	}
}

// Report has the silo call examine whenever it looks at its health. Ctx must be that of a service.
func Report(ctx context.Context, examine func(*wire.Findings)) {
	ctx.Value(key{}).(*Source).examine.Store(&examine)
}
