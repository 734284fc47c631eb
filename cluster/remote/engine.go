package remote

import "github.com/martinelli-go/martinelli/grains/wire"

// engine is the wire.Engine of a link.
type engine struct {
	wire.Engine
	link *Link
}

func newEngine(l *Link) *engine { return &engine{wire.Of(wire.AtPlace{}), l} }

func (e *engine) attach(*line) {}
func (e *engine) close()       {}
