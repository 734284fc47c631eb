package region

// Announcement returns a frame that gives the next frame on a link between regions more time to arrive. The host, which does the
// I/O for this package, sends it before it inserts its own bytes between two frames. size counts those bytes and the next frame.
func Announcement(size int) []byte {
	return (&frame{announces: uint64(min(size, MaxFrame))}).body(nil)
}
