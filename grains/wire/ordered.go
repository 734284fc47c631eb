package wire

// IsOrdered reports whether a method has //grain:ordered. Such a method has Traits.OneWay, but its caller waits until the grain's
// silo has queued the call, so that the caller's consecutive calls keep their order.
func IsOrdered(h Handler) bool {
	if embedded, ok := h.(*embeddedMethod); ok {
		h = embedded.Handler
	}

	_, ordered := directivesOf(h)

	return ordered
}

// HasOrdered reports whether any method of the kind has //grain:ordered.
func (k *GrainKind) HasOrdered() bool { return k.hasOrdered }
