package wire

// NewPresenceKind returns the kind of the rooms of package presence. A room is a grain whose members share short-lived values,
// such as cursors or who is online. codec is the Codec of those values. In a browser, which hosts no grains, grain is nil.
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
