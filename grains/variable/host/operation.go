package host

// Operation returns the operation of a request that writes a variable, or prepares a write.
func Operation(payload []byte) []byte {
	r, _ := decodeRequest(payload) // what is no request has none
	return r.body
}
