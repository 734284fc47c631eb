package replica

// Contents describes what the message of a Send carries, for measurements.
type Contents struct {
	Deltas          [][]byte // they alias the message
	Announcements   int      // ids of deltas that are sent without their payloads
	Acknowledgement bool
	Note            bool // it is a control message of the broadcast trees (Plumtree): see treeControl
	Comparison      bool // it has sums, hashes or digests
}

// ContentsOf reads the message of a Send.
func ContentsOf(message []byte) (c Contents, err error) {
	m, err := decode(message)
	if err != nil {
		return c, err
	}

	c.Acknowledgement = m.ack != nil
	c.Note = m.treeControl != nil
	var frames []frame
	switch {
	case m.batch != nil:
		frames = m.batch.frames
	case m.treeControl != nil:
		frames = m.treeControl.graftAnswers
	case m.answers != nil:
		for _, a := range m.answers.items {
			frames = append(frames, frame{delta: a.delta})
		}
	}

	c.Comparison = m.batch == nil && m.ack == nil && m.treeControl == nil
	for _, f := range frames {
		if f.lazy {
			c.Announcements++
		} else if len(f.delta) > 0 {
			c.Deltas = append(c.Deltas, f.delta)
		}
	}

	return c, nil
}

// Deltas returns the deltas that the message of a Send carries. They alias the message.
func Deltas(message []byte) ([][]byte, error) {
	c, err := ContentsOf(message)
	return c.Deltas, err
}
