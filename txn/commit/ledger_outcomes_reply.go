package commit

// storedReply is the stored reply of a committed transaction. A short reply is stored inline. The last reply of a killed client
// remains for a long time, and as a separate object it would prevent a whole page of the heap from being released.
type storedReply struct {
	long  *[]byte // nil if the reply is short; never modified
	short [15]byte
	n     uint8 // the number of bytes used in short
}

// newStoredReply copies a reply.
func newStoredReply(b []byte) (r storedReply) {
	if len(b) > len(r.short) {
		long := append([]byte(nil), b...)
		return storedReply{long: &long}
	}

	r.n = uint8(copy(r.short[:], b))
	return r
}

func (r storedReply) len() int {
	if r.long != nil {
		return len(*r.long)
	}
	return int(r.n)
}

// bytes returns the reply, which must not be changed.
func (r storedReply) bytes() []byte {
	if r.long != nil {
		return *r.long
	}
	return append([]byte{}, r.short[:r.n]...)
}

// replyBytes returns the reply of an outcome, or nil if it has none.
func (k storedOutcome) replyBytes() []byte {
	if !k.hasReply {
		return nil
	}
	return k.reply.bytes()
}
