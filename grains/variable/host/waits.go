package host

// Waits says whether a request waits for the next change of a variable. For a session its answer is small.
func Waits(payload []byte) bool {
	r, err := decodeRequest(payload)
	return err == nil && r.op == opTail && !r.pages
}
