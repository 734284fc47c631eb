package faults

// Switch turns one safety check off. Read it with [Switch.On] only.
type Switch bool

// On reports whether the check must be skipped. Without the build tag it is constant, so the compiler drops what depends on it.
func (s Switch) On() bool { return Compiled && bool(s) }

// Need skips a test that sets a switch, in a build that has none.
func Need(t interface{ Skip(...any) }) {
	if !Compiled {
		t.Skip("it switches a safety check off: run it with -tags faults")
	}
}
