package actor

// Knows says whether a node at addr has spoken on a connection that is still open.
func (n *Node) Knows(addr string) bool {
	p := n.known(addr)
	for ch := range channels {
		if p != nil && p.on[ch].incarnation.Load() != 0 {
			return true
		}
	}

	return false
}
