package wire

// lazyEngine is the placeholder engine of a reference that was created in a grain's constructor, before the grain had an engine.
// Ref.resolveEngine replaces it with the grain's engine at each call.
type lazyEngine struct {
	unboundEngine
	grain *Grain
}

// newLazyEngine returns the engine for references that are created from g before a silo has linked g to its activation (Grain.attach).
func (g *Grain) newLazyEngine() Engine { return lazyEngine{grain: g} }

// referenceEngine is like Of, but returns the engine for a new reference. That may be a lazyEngine, which Ref.resolveEngine
// resolves later.
func referenceEngine(c Caller) Engine {
	if e := c.place(); e != nil {
		return e
	}
	if g, ok := c.(interface{ newLazyEngine() Engine }); ok {
		return g.newLazyEngine()
	}

	return unboundEngine{}
}
