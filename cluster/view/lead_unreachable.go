package view

// Unreachable tells the [Lead], the state machine of the membership log's leader, that most voters are running, but that their
// messages do not arrive. The leader's silo repeats it for as long as that lasts, and steps down.
type Unreachable struct{}

func (Unreachable) input() {}

// restartSilenceTimers counts the silence of each member from now, because the leader is the cause of that silence. So no member is
// removed, not even at the moment when the network recovers. An incarnation that is expelled or replaced gains no time.
func (l *Lead) restartSilenceTimers() {
	for _, record := range l.records {
		if !record.evicted {
			record.renewedAt = l.now
			record.inheritedAge = 0
		}
	}
}
