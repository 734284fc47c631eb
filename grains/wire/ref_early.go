package wire

// earlyEngine is the placeholder engine of a reference that was created in a grain's constructor, before the grain had an engine.
// Ref.resolveEngine replaces it with the grain's engine at each call.
type earlyEngine struct {
	unboundEngine
	grain *Grain
}

// early returns the engine for references that are created from g before a silo has linked g to its activation (Grain.attach).
func (g *Grain) early() Engine { return earlyEngine{grain: g} }

// referenceEngine is like Of, but returns the engine for a new reference. That may be an earlyEngine, which Ref.resolveEngine
// resolves later.
func referenceEngine(c Caller) Engine {
	if e := c.place(); e != nil {
		return e
	}
	if g, ok := c.(interface{ early() Engine }); ok {
		return g.early()
	}

	return unboundEngine{}
}
