package view

// Load holds the calls that a silo has counted since it was last asked for them. Its encoding begins with the byte 1.
type Load struct {
	Slots []SlotLoad `pb:"1"`
}

// SlotLoad is the number of calls to the grains in one slot.
type SlotLoad struct {
	Pool  uint64 `pb:"1"`
	Slot  int    `pb:"2,max=Slots-1"`
	Calls uint64 `pb:"3"`
}

// Append appends the load's encoding to b.
func (l Load) Append(b []byte) []byte { return putLoad(append(b, formatV1), &l) }

// DecodeLoad is the inverse of [Load.Append]. Errors match [ErrMalformed].
func DecodeLoad(b []byte) (Load, error) { return decodeKnown(b, loadSchema, decodeLoad) }

var loadSchema = schema{hasFormatByte: nil, 1: {1: nil, 2: nil, 3: nil}}

func decodeLoad(b []byte) (l Load, err error) {
	err = decodeMessage("load", b, func(b []byte) error { return consumeLoad(b, &l) }, func() []byte { return l.Append(nil) })
	return l, err
}
