package ledgers

import (
	"bufio"
	"bytes"
	"sync"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A ledger allocates a buffer for each snapshot, unless it is given one of this size. A seed collects no garbage, so those buffers
// would take a third of its memory.
const snapshotBuffer = 64 << 10

var (
	writers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, snapshotBuffer) }}
	readers = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, snapshotBuffer) }}
)

func (w *world) snapshotOf(ledger *commit.Ledger) []byte {
	snapshot := ledger.Snapshot()
	defer snapshot.Release()

	var encoded bytes.Buffer
	buffered := writers.Get().(*bufio.Writer)
	defer writers.Put(buffered)

	buffered.Reset(&encoded)
	if err := snapshot.Write(buffered); err != nil {
		w.Fail("replicas", "cannot write a snapshot: %v", err)
	}

	return encoded.Bytes()
}

// restoreInto replaces the state of a ledger by a snapshot.
func (w *world) restoreInto(ledger *commit.Ledger, snapshot []byte) {
	buffered := readers.Get().(*bufio.Reader)
	defer readers.Put(buffered)

	buffered.Reset(bytes.NewReader(snapshot))
	if err := ledger.Restore(buffered); err != nil {
		w.Fail("replicas", "cannot restore a snapshot: %v", err)
	}
}

// restoreLedger returns a new ledger with the state of a snapshot.
func (w *world) restoreLedger(number int, snapshot []byte) *commit.Ledger {
	ledger := commit.NewLedger(w.ledgerConfig(number))
	w.restoreInto(ledger, snapshot)

	return ledger
}
