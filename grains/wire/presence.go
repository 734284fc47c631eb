package wire

// NewPresenceKind returns the kind of the rooms of package presence. codec is the Codec of their values. In a browser, grain is
// nil.
func NewPresenceKind(name string, grain *GrainKind, codec any) Kind {
	if grain == nil {
		grain = new(GrainKind)
	}
	grain.presence = codec
	return Kind{name: name, grain: grain}
}

// Presence returns the Codec of a room's values, or nil if k is not a room.
func (k Kind) Presence() any {
	if k.grain == nil {
		return nil
	}
	return k.grain.presence
}
