package commit

// keptReply is the reply of a committed block. A short one is stored in place. The last reply of a killed client stays for
// a long time, and as an object of its own it would keep a whole page of the heap from being released.
type keptReply struct {
	long  *[]byte // nil if it is short; never changed
	short [15]byte
	n     uint8 // bytes of short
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

// answer returns the reply of an outcome, nil if it has none.
func (k keptOutcome) answer() []byte {
	if !k.hasReply {
		return nil
	}
	return k.reply.bytes()
}
