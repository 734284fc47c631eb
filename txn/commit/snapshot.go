package commit

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file takes and writes snapshots of a ledger, for Raft and for backups. Snapshot or Checkpoint takes a capture (a read-only,
// point-in-time copy) of each part under the lock, which is cheap. Write then encodes the captures without the lock, sorted, so
// that all replicas write the same bytes. The other snapshot_*.go files contain the records of each part, and snapshot_restore.go
// reads them back.

// ErrSnapshot is wrapped by every error of [Ledger.Restore] that does not come from the reader. It means that the input is not a
// ledger's snapshot, or is corrupted.
var ErrSnapshot = errors.New("not a ledger's snapshot")

// Snapshot is a ledger as it was at one position. Taking a snapshot is cheap, and blocks Apply only for that time. It must be
// released.
type Snapshot struct {
	ledger     *Ledger
	generation uint64

	at        Point
	format    byte
	outcomes  capturedOutcomes
	states    capturedTable[StateKey, state]
	stored    Captured // nil without a store, and in a checkpoint
	files     Checkpoint
	variables capturedVariables
	devices   capturedDevices
	twoPhase  capturedTwoPhase
	region    Region
	detached  bool // see Detach
}

// Snapshot captures the ledger as it is now. Entries can still be applied, at the cost of a second map lookup until Release. The
// clients and the outbox are copied, and everything else is shared.
func (l *Ledger) Snapshot() *Snapshot {
	l.mu.Lock()
	defer l.mu.Unlock()

	s := l.capture()
	s.devices.rows = l.devices.rows.CaptureRows()
	if l.states.store != nil {
		s.stored = l.states.store.Capture(Range{})
	}

	return s
}

// Checkpoint is like [Ledger.Snapshot], for a ledger that has a store. Its Write omits the receipts, the application's states,
// the log of a region and the spilled part of the outbox, because these are in its files. [Ledger.RestoreWith] needs both the
// written stream and the files.
func (l *Ledger) Checkpoint() *Snapshot {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.capture()
	s.files = l.states.store.Checkpoint()
	return s
}

// MoveFiles moves the files of a checkpoint to the new directory dir.
func (s *Snapshot) MoveFiles(dir string) error { return s.files.MoveTo(dir) }

func (l *Ledger) capture() *Snapshot {
	return &Snapshot{
		ledger: l, generation: l.generation,
		at: l.progress.point(), format: l.progress.format,
		outcomes:  l.outcomes.capture(),
		states:    l.states.memory.capture(),
		variables: l.variables.capture(),
		devices:   l.devices.capture(),
		twoPhase:  l.decider.twoPhase.capture(),
		region:    l.regions.clone(),
	}
}

// Release releases the captured data. Releasing twice does nothing.
func (s *Snapshot) Release() {
	l := s.ledger
	if l == nil {
		return
	}

	s.ledger = nil
	if s.stored != nil {
		s.stored.Release()
	}
	if s.devices.rows != nil {
		s.devices.rows.Release()
	}
	if s.files != nil {
		s.files.Release()
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	// A restore has replaced the parts. The captures belong to the old tables, so the current tables must not be released.
	if l.generation != s.generation {
		return
	}

	l.outcomes.release()
	l.states.memory.release()
	l.variables.release()
	l.devices.release()
}

// A snapshot consists of its magic string, such as "martinelli ledger 6" and a newline, followed by records in the order of their
// numbers. A record is like a field, except that its tag is the bare number: it has two varints, number and length, and then the
// body. The last record holds the XXH3 hash of everything before it, in 8 bytes, little-endian. Its number is 8 in format 1, 11
// in formats 2 and 3, 15 in format 4, 18 in format 5, and 20 in format 7.
//
// From the first entry of format 2 on, the snapshot has a different magic, and the recent deltas precede the last record. From
// the first entry of format 3 on, the magic changes again, and clients have owners. Format 4 adds devices, format 5 the state of
// two-phase commits, and format 7 tallies ([Tally]). Builds that do not support such entries are never given such a snapshot. The
// ledger of a region has its own magic within format 7, and ends with record 23. Format 8 adds hashes to tallies and decisions.
// It has no magic of its own, because older builds reject those fields as unknown.
//
//pb:message Snapshot - 1=head,type=Head 2=clients,type=[]ClientRecord 3=kept,type=[]OutcomeRecord 4=states,type=[]StateRecord
//pb:fields 5=own,type=[]Delta 6=logged,type=[]Logged 7=owed,type=[]Delta 9=eras,type=[]Era 10=past,type=[]Delta 12=times,type=Times
//pb:fields 13=devices,type=[]DeviceRecord 14=receipts,type=[]ReceiptRecord 16=prepared,type=[]Prepare 17=decided,type=[]Conclude
//pb:fields 18=end,type=bytes 19=tallies,type=[]Tally 20=tally_end,type=bytes 21=region,type=Region
//pb:fields 22=regionRows,type=[]RegionRow 23=region_end,type=bytes
//pb:message Head head append=body 1=pos 2=hash 3=nextClient
//pb:message Era deltaSegment append=*body 1=after
const (
	snapshotMagic             = "martinelli ledger 2\n"
	snapshotMagicRecentDeltas = "martinelli ledger 3\n"
	snapshotMagicOwners       = "martinelli ledger 4\n"
	snapshotMagicDevices      = "martinelli ledger 5\n"
	snapshotMagicTwoPhase     = "martinelli ledger 6\n"
	snapshotMagicTally        = "martinelli ledger 7\n"
	snapshotMagicRegion       = "martinelli ledger 8\n"

	recHead        = 1
	recClient      = 2
	recOutcome     = 3 // the outcome of a transaction
	recState       = 4
	recWriterState = 5 // the private state that the ledger needs to create its next delta of a variable
	recLogged      = 6 // the position up to which a silo has stored the deltas
	recOutboxDelta = 7 // a delta that some silo has not stored yet
	recEnd         = 8
	// Added in format 2:
	recSegment         = 9  // the position after which a segment of the recent deltas begins
	recRecentDelta     = 10 // a recent delta
	recRecentDeltasEnd = 11 // in place of recEnd
	// Added in format 4:
	recTimes      = 12
	recDevice     = 13
	recReceipt    = 14
	recDevicesEnd = 15 // in place of recRecentDeltasEnd
	// Added in format 5:
	recPrepared    = 16
	recDecided     = 17
	recTwoPhaseEnd = 18 // in place of recDevicesEnd
	// Added in format 7:
	recTally    = 19
	recTallyEnd = 20 // in place of recTwoPhaseEnd
	// Only for a region:
	recRegion    = 21
	recRegionRow = 22
	recRegionEnd = 23 // in place of recTallyEnd

	maxRecord = 1 << 30 // bytes
)

// head is the first record.
type head struct{ pos, hash, nextClient uint64 }

//pb:options append=body decode=decodeClient 1=number 2=horizon 3=highest 4=touched 5=owner,omitzero,get=decodeOwner
type clientRecord struct {
	number uint64
	client
}

// outcomeRecord is the outcome of a transaction.
//
//pb:options decode=decodeOutcome 1=attempt,omitzero 2=committed,get=flagOf 3=bytes,name=reply,has=hasReply 4=causedCommit,name=part,get=flagOf
type outcomeRecord struct {
	attempt Attempt // the attempt that committed, or the last aborted attempt
	bytes   []byte
	storedOutcome
}

//pb:options 1=Grain.Kind 2=Grain.Key 3=State,get=uint32Of 4=version,omitzero 5=value
type stateRecord struct {
	StateKey
	state
}

// magics maps progress.format to the magic string of a snapshot. The format is never 6, because format 6 adds no record. The
// number in a magic string is not the format.
var magics = map[byte]string{
	formatV1: snapshotMagic, formatV2: snapshotMagicRecentDeltas, formatV3: snapshotMagicOwners, formatV4: snapshotMagicDevices,
	formatV5: snapshotMagicTwoPhase, formatV7: snapshotMagicTally,
}

// Write writes the snapshot. Two ledgers that have applied the same entries write the same bytes. Write sorts the keys, so it
// takes time, but it holds no lock.
func (s *Snapshot) Write(w io.Writer) error {
	e := recordWriter{w: bufio.NewWriterSize(w, 64<<10)}
	end := uint64(recEnd)
	if s.format >= formatV2 {
		end = recRecentDeltasEnd
	}

	magic := magics[s.format]
	if s.region.exists() {
		magic = snapshotMagicRegion
	}

	e.raw([]byte(magic))
	e.record(recHead, head{s.at.Pos, s.at.Hash, s.outcomes.nextClient}.body)
	s.outcomes.write(&e)
	s.writeStates(&e)
	s.variables.write(&e, s.devices.rows, s.detached)

	if s.format >= formatV4 {
		s.devices.write(&e)
		end = recDevicesEnd
	}

	if s.format >= formatV5 {
		s.twoPhase.write(&e)
		end = recTwoPhaseEnd
	}

	if s.format >= formatV7 {
		end = recTallyEnd
	}

	if s.region.exists() {
		s.region.write(&e, s.devices.rows)
		end = recRegionEnd
	}

	e.record(end, func(b []byte) []byte { return protowire.AppendFixed64(b, e.sum.Sum64()) })
	if e.err != nil {
		return fmt.Errorf("commit: write snapshot at %d: %w", s.at.Pos, e.err)
	}
	if err := e.w.Flush(); err != nil {
		return fmt.Errorf("commit: write snapshot at %d: %w", s.at.Pos, err)
	}

	return nil
}

// writeStates writes the states in key order, merging the states in memory with those in the store.
func (s *Snapshot) writeStates(e *recordWriter) {
	write := func(k StateKey, st state) bool {
		e.record(recState, func(b []byte) []byte { return putStateRecord(b, &stateRecord{k, st}) })
		return e.err == nil
	}

	// A detached snapshot ([Snapshot.Detach]) is a backup, and has only the records that AllStored declares for backups.
	inMemory := sortedStates(filterStates(s.devices.withTombstones(s.states), func(k StateKey) bool { return !s.detached || StoredAs(k).Backup }))
	if s.stored == nil {
		inMemory(write)
		return
	}

	next, stop := iter.Pull2(inMemory)
	defer stop()

	key, st, more := next()
	err := s.stored.Scan(func(k StateKey, v Value) bool {
		for ; more && key.Compare(k) < 0; key, st, more = next() {
			write(key, st)
		}
		return write(k, state{v.Version, v.Bytes})
	})

	for e.err = cmp.Or(e.err, err); more; key, st, more = next() {
		write(key, st)
	}
}

// eachState calls each with all states and system records, in no particular order.
func (s *Snapshot) eachState(each func(StateKey, state)) error {
	for k, st := range s.states.all {
		each(k, st)
	}

	if s.stored == nil {
		return nil
	}

	return s.stored.Scan(func(k StateKey, v Value) bool {
		each(k, state{v.Version, v.Bytes})
		return true
	})
}

func writeAll[K, V any](e *recordWriter, tag uint64, all iter.Seq2[K, V], body func([]byte, K, V) []byte) {
	for k, v := range all {
		e.record(tag, func(b []byte) []byte { return body(b, k, v) })
	}
}

// recordWriter writes the records of a snapshot, and hashes their bytes. After an error it writes nothing.
type recordWriter struct {
	w   *bufio.Writer
	sum xxh3.Hasher
	buf []byte
	err error
}

func (e *recordWriter) raw(b []byte) {
	if e.err != nil {
		return
	}
	_, _ = e.sum.Write(b)
	_, e.err = e.w.Write(b)
}

func (e *recordWriter) record(tag uint64, body func([]byte) []byte) {
	e.buf = body(e.buf[:0])
	var head [20]byte
	h := protowire.AppendVarint(head[:0], tag)
	h = protowire.AppendVarint(h, uint64(len(e.buf)))
	e.raw(h)
	e.raw(e.buf)
}
