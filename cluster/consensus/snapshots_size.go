package consensus

// SnapshotSize is the size in bytes of the newest snapshot that was taken or restored since the group was opened, or 0.
func (g *Group) SnapshotSize() int64 {
	d := g.fsmAdapter.schedule
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lastSize
}
