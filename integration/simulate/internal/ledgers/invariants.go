package ledgers

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// These checks run during the faults, so nothing can repair the damage first.

// protocol is what the logs of all clusters have said so far.
type protocol struct {
	mu        sync.Mutex
	committed map[commit.ID]commit.Attempt
	concluded map[commit.Sum]bool
	prepared  map[vote]commit.Decision // the votes that are not finished, with the states that they hold
	hashes    map[pair]uint64          // of the hashed commits
}

func newProtocol() *protocol {
	return &protocol{
		committed: map[commit.ID]commit.Attempt{}, concluded: map[commit.Sum]bool{}, prepared: map[vote]commit.Decision{}, hashes: map[pair]uint64{},
	}
}

// pair is a home and one of its participants.
type pair struct {
	home        *group
	participant int
}

// vote is the prepare of a transaction in one ledger of one cluster.
type vote struct {
	group *group
	sum   commit.Sum
}

// checkEntry notes an entry in the history, and checks it against all earlier entries of all ledgers.
func (g *group) checkEntry(e *entry) {
	w := g.c.w
	commands, err := commit.DecodeEntry(e.bytes)
	results, _ := commit.DecodeResults(e.result)
	if err != nil || len(results) != len(commands) {
		w.Fail("replicas", "ledger %d has %d results for %d commands: %v, halted: %v", g.number, len(results), len(commands), err, g.reference.Halted())
	}

	var words []string
	for i, command := range commands {
		words = append(words, fmt.Sprint(describeCommand(command), ": ", results[i].Code))
	}
	w.Note("ledger %d, entry %d from %s: %s", g.number, g.position()+1, e.from, strings.Join(words, "; "))

	p := w.protocol
	p.mu.Lock()
	defer p.mu.Unlock()

	for i, command := range commands {
		p.checkCommand(g, command, results[i])
	}

	p.checkHashes(g)
}

// checkHashes checks that a ledger has hashed what its log says, and that a recovery at this moment would take no ledger back.
func (p *protocol) checkHashes(g *group) {
	own := g.reference.Tallies()

	for _, other := range g.c.groups {
		ours := own.With(other.number)
		theirs := other.reference.Tallies().With(g.number)
		if want := p.hashes[pair{g, other.number}]; ours.CommittedHash != want {
			g.c.w.Fail("tallies", "ledger %d has the hash %x for its commits with ledger %d, want %x", g.number, ours.CommittedHash, other.number, want)
		}

		for _, both := range [][2]commit.Tally{{ours, theirs}, {theirs, ours}} {
			if home, participant := commit.Ahead(both[0], both[1]); home || participant {
				g.c.w.Fail("tallies", "ledgers %d and %d seem to have different transactions: %+v and %+v", g.number, other.number, ours, theirs)
			}
		}
	}
}

func (p *protocol) checkCommand(g *group, command commit.Command, result commit.Result) {
	w := g.c.w

	if id := result.Attempt.ID; result.Code == commit.Committed && isDecision(command) {
		if earlier, twice := p.committed[id]; twice {
			w.Fail("once", "ledger %d commits %v, but %v has committed before", g.number, result.Attempt, earlier)
		}
		p.committed[id] = result.Attempt
		p.checkHolds(g, commit.ShareOf(command))
	}

	switch c := command.(type) {
	case commit.Prepare:
		if result.Code == commit.Done {
			delete(p.prepared, vote{g, c.Sum}) // A repeated prepare does not conflict with itself.
			p.checkHolds(g, c.Share)
			p.prepared[vote{g, c.Sum}] = c.Share
		}
	case commit.Conclude:
		if result.Code == commit.Committed {
			p.checkConclude(g, c)
		}
	case commit.Finish:
		if p.isPrepared(g, c.Sum) && c.Commit != p.concluded[c.Sum] {
			w.Fail("two-phase", "ledger %d finishes %v with Commit = %v, against the decision of its home", g.number, c.Attempt, c.Commit)
		}
		delete(p.prepared, vote{g, c.Sum})
	}
}

func (p *protocol) isPrepared(g *group, sum commit.Sum) bool {
	_, found := p.prepared[vote{g, sum}]

	return found
}

// checkHolds checks that a commit or a prepare conflicts with no prepare in its ledger: neither writes a state that the other has
// read. Each write has a read of its state, so that covers two writes too.
func (p *protocol) checkHolds(g *group, d commit.Decision) {
	for holder, held := range p.prepared {
		if holder.group != g {
			continue
		}

		if key, found := overwrittenRead(d, held); found {
			g.c.w.Fail("two-phase", "ledger %d lets %v write %v, which the prepare of %v holds", g.number, d.Attempt, key, held.Attempt)
		}
		if key, found := overwrittenRead(held, d); found {
			g.c.w.Fail("two-phase", "ledger %d lets %v read %v, which the prepare of %v writes", g.number, d.Attempt, key, held.Attempt)
		}
	}
}

// overwrittenRead returns a state that one transaction writes and another has read.
func overwrittenRead(writer, reader commit.Decision) (key commit.StateKey, found bool) {
	for _, write := range writer.Writes {
		if slices.ContainsFunc(reader.Reads, func(r commit.Read) bool { return r.Key == write.Key }) {
			return write.Key, true
		}
	}

	return key, false
}

// checkConclude checks a commit at the home.
func (p *protocol) checkConclude(home *group, c commit.Conclude) {
	home.c.w.Count("a transaction commits in two phases")
	p.concluded[c.Sum] = true

	if c.Hashed {
		home.c.w.Count("a commit in two phases is hashed")
		for _, number := range c.Participants {
			p.hashes[pair{home, number}] += binary.BigEndian.Uint64(c.Sum[:])
		}
	}

	for _, number := range c.Participants {
		if !p.isPrepared(home.c.groups[number], c.Sum) {
			home.c.w.Fail("two-phase", "ledger %d commits %v, but ledger %d holds no prepare of it", home.number, c.Share.Attempt, number)
		}
	}
}

func isDecision(command commit.Command) bool {
	switch command.(type) {
	case commit.Decision, commit.Conclude:
		return true
	}

	return false
}

func describeCommand(command commit.Command) string {
	switch c := command.(type) {
	case commit.Decision:
		return fmt.Sprint("decide ", describeDecision(c))
	case commit.Prepare:
		return fmt.Sprintf("prepare %s for ledger %d", describeDecision(c.Share), c.Home)
	case commit.Conclude:
		return fmt.Sprintf("conclude %s with %v", describeDecision(c.Share), c.Participants)
	case commit.Finish:
		return fmt.Sprintf("finish %v, commit %v", c.Attempt, c.Commit)
	case commit.Abort:
		return fmt.Sprintf("abort %v, parts %v", c.Attempt, c.Parts)
	case commit.Register:
		return "register"
	}

	return fmt.Sprintf("%T%+v", command, command)
}

func describeDecision(d commit.Decision) string {
	text := fmt.Sprintf("%v (reads %v, %d writes, %d operations)", d.Attempt, d.Reads, len(d.Writes), len(d.Ops))
	if !d.Call.IsZero() {
		text += fmt.Sprint(" as a part of ", d.Call)
	}

	return text
}

// checkTallies compares the ledgers as a restarted silo does. They have lost nothing, so it must find no gap.
func (w *world) checkTallies() {
	c := w.cluster.Load()
	read := func() map[int]commit.Tallies {
		all := map[int]commit.Tallies{}
		for _, g := range c.groups {
			w.hold(w.latency())
			all[g.number] = g.reference.Tallies()
		}

		return all
	}

	first := read()
	if gap, found := commit.FindGap(first, read()); found {
		w.Fail("tallies", "ledger %d seems to lack %d transactions that ledger %d has", gap.Lacks, gap.Blocks, gap.Has)
	}
}
