package commit

import (
	"cmp"
	"fmt"
	"slices"
)

// This file writes and reads the snapshot records of clients and outcomes. It also copies and merges outcomes when one
// ledger is split into several, or several are merged (ledger_split.go).

// capturedOutcomes is the part of a snapshot that holds the clients and the outcomes of their transactions.
type capturedOutcomes struct {
	nextClient uint64
	clients    clients
	byID       capturedTable[ID, storedOutcome]
}

func (o *outcomes) capture() capturedOutcomes {
	return capturedOutcomes{o.nextClient, o.clients.clone(), o.byID.capture()}
}

func (o *outcomes) release() { o.byID.release() }

func (s *capturedOutcomes) write(e *recordWriter) {
	for n := range s.clients.numbers() {
		c, _ := s.clients.get(n)
		e.record(recClient, clientRecord{n, c}.body)
	}

	writeAll(e, recOutcome, sortedByID(s.byID), func(b []byte, id ID, k storedOutcome) []byte {
		return putOutcomeRecord(b, &outcomeRecord{Attempt{ID: id, N: k.n}, k.reply.bytes(), k})
	})
}

// restoreNextClient adopts the next client number from the head of a snapshot.
func (o *outcomes) restoreNextClient(n uint64) { o.nextClient = n }

// readClient reads a client from a snapshot. It rejects a number that was never assigned, an owner before format 3, and sequence
// numbers that do not fit into Config.Window. The client's counts and its lowest sequence number are not stored: readOutcome
// rebuilds them.
func (o *outcomes) readClient(b []byte) error {
	r, err := decodeClient(b)
	num := r.number
	c := r.client

	if err != nil {
		return err
	}
	if num == 0 || num >= o.nextClient || o.progress.format < formatV3 && c.owner != (Owner{}) ||
		c.highest > maxSeq || c.highest < c.horizon || c.highest-c.horizon > uint64(o.config.Window) {
		return fmt.Errorf("%w: client %d", errMalformed, num)
	}

	o.clients.put(num, c)
	o.bytes += clientCost
	return nil
}

func (o *outcomes) readOutcome(b []byte) error {
	r, err := decodeOutcome(b)
	if err != nil || r.causedCommit && o.progress.format < formatV3 {
		return cmp.Or(err, errMalformed)
	}

	a := r.attempt
	k := r.storedOutcome
	if k.hasReply {
		k.reply = newStoredReply(r.bytes)
	}

	c, ok := o.clients.get(a.ID.Client)
	if !ok || a.ID.Seq <= c.horizon || a.ID.Seq > c.highest {
		return fmt.Errorf("%w: a result of %v", errMalformed, a.ID)
	}

	k.n = a.N
	if _, isDuplicate := o.byID.get(a.ID); isDuplicate {
		return fmt.Errorf("%w: two results of %v", errMalformed, a.ID)
	}

	if c.records == 0 {
		c.lowest = a.ID.Seq // the records are in order
	}

	c.lowest = min(c.lowest, a.ID.Seq)
	c.records++
	c.bytes += k.reply.len()
	o.bytes += outcomeCost + k.reply.len()
	o.clients.put(a.ID.Client, c)
	o.byID.put(a.ID, k)

	return nil
}

// copyFrom fills the empty outcomes of a new ledger with those of ledger 0. It omits the owners, which only ledger 0 keeps.
func (o *outcomes) copyFrom(s *capturedOutcomes) {
	o.nextClient = s.nextClient
	for n := range s.clients.numbers() {
		c, _ := s.clients.get(n)
		c.touched = 0
		c.owner = Owner{}
		o.clients.put(n, c)
		o.bytes += c.cost()
	}

	for id, k := range s.byID.all {
		o.byID.put(id, k)
	}
}

// absorb merges the outcomes of another ledger into o. It also forgets whatever the other ledger has forgotten, because a
// forgotten transaction may have committed there. If both have an outcome for the same id, a commit wins, and otherwise the later
// abort. storedOutcome.causedCommit stays set if either outcome has it.
func (o *outcomes) absorb(s *capturedOutcomes) {
	for _, n := range slices.Collect(o.clients.numbers()) {
		c, _ := o.clients.get(n)
		if other, ok := s.clients.get(n); ok {
			o.forgetUpTo(n, &c, other.horizon)
			o.clients.put(n, c)
		} else if n < s.nextClient {
			o.forget(n)
		}
	}

	for id, other := range sortedByID(s.byID) {
		if c, known := o.clients.get(id.Client); !known || id.Seq <= c.horizon {
			continue
		}

		k, _ := o.byID.get(id)
		causedCommit := k.causedCommit || other.causedCommit
		if !k.committed && (other.committed || other.n > k.n) {
			k = other
		}

		k.causedCommit = causedCommit
		if causedCommit {
			o.progress.raiseFormat(formatV3)
		}

		o.keep(id, k)
	}
}
