package commit

// Ledger 0 gives out client numbers and ends them. Another ledger takes a number for live when it first hears of it or of a
// higher one, and until its leader tells it otherwise. So it can tell a client that it has forgotten from one that it has
// never met, without an entry in ledger 0.

// maxAdmitted bounds how many numbers one command admits. Those before them count as forgotten.
const maxAdmitted = 1 << 18

// isNew says whether a number is one that this ledger has yet to admit.
func (l *Ledger) isNew(number uint64) bool {
	return l.config.Number > 0 && number >= l.nextClient && number <= maxSeq
}

func (l *Ledger) admit(number uint64) {
	if !l.isNew(number) {
		return
	}
	for n := max(l.nextClient, number-min(number, maxAdmitted)); n <= number; n++ {
		l.clients.put(n, client{})
		l.remembered += clientCost
	}
	l.nextClient = number + 1
}

// Knows says whether a client number is live. Sure is false if this replica has not heard of it yet.
func (l *Ledger) Knows(number uint64) (live, sure bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, live = l.clients.get(number)
	return live, number < l.nextClient
}

// Follow compares the clients with those of a replica of ledger 0. Here are the commands that bring this ledger up to date.
// There are those that show ledger 0 who has taken part in an entry after a position, so that it does not take them for quiet.
func (l *Ledger) Follow(zero *Ledger, since uint64) (here, there []Command) {
	zero.mu.RLock()
	live, next := zero.clients.clone(), zero.nextClient
	zero.mu.RUnlock()
	l.mu.RLock()
	mine, admitted := l.clients.clone(), l.nextClient
	l.mu.RUnlock()
	if admitted < next {
		here = append(here, Confirm{Client: next - 1})
	}
	for n := range mine.numbers() {
		c, _ := mine.get(n)
		if _, ok := live.get(n); !ok && n < next {
			here = append(here, End{Client: n})
		} else if c.touched > since {
			there = append(there, Confirm{Client: n})
		}
	}
	return here, there
}
