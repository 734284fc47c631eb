package actor

// Knows reports whether a node at addr has sent an envelope on a connection that is still open.
func (n *Node) Knows(addr string) bool {
	p := n.knownPeer(addr)
	for ch := range channels {
		if p != nil && p.perChannel[ch].incarnation.Load() != 0 {
			return true
		}
	}

	return false
}
