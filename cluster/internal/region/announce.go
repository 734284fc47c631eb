package region

// Announcement returns a frame that gives the next one more time to arrive. A host sends it ahead of bytes of its own that it puts
// between two frames. size counts those bytes and the next frame.
func Announcement(size int) []byte {
	return (&frame{announces: uint64(min(size, MaxFrame))}).body(nil)
}
