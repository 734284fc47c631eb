package commit

// keptReply is the stored reply of a committed transaction. A short reply is stored inline. The last reply of a killed client
// remains for a long time, and as a separate object it would prevent a whole page of the heap from being released.
type keptReply struct {
	long  *[]byte // nil if the reply is short; never modified
	short [15]byte
	n     uint8 // the number of bytes used in short
}

// keepReply copies a reply.
func keepReply(b []byte) (r keptReply) {
	if len(b) > len(r.short) {
		long := append([]byte(nil), b...)
		return keptReply{long: &long}
	}

	r.n = uint8(copy(r.short[:], b))
	return r
}

func (r keptReply) len() int {
	if r.long != nil {
		return len(*r.long)
	}
	return int(r.n)
}

// bytes returns the reply, which must not be changed.
func (r keptReply) bytes() []byte {
	if r.long != nil {
		return *r.long
	}
	return append([]byte{}, r.short[:r.n]...)
}

// replyBytes returns the reply of an outcome, or nil if it has none.
func (k keptOutcome) replyBytes() []byte {
	if !k.hasReply {
		return nil
	}
	return k.reply.bytes()
}
