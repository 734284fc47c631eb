package wire

// NewPresenceKind returns the kind of rooms of package presence. Codec is the Codec of their values. In a browser grain is nil.
func NewPresenceKind(name string, grain *GrainKind, codec any) Kind {
	if grain == nil {
		grain = new(GrainKind)
	}
	grain.presence = codec
	return Kind{name: name, grain: grain}
}

// Presence returns the Codec of a room's values, nil if k is no room.
func (k Kind) Presence() any {
	if k.grain == nil {
		return nil
	}
	return k.grain.presence
}
