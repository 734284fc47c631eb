package cluster

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// Operator.Backup drives a backup from the administrator's process, with requests to link.ServiceBackup. The first phase is the
// capture: all silos pause applying the ledger, advance to the position of the furthest silo, take a snapshot there, and resume.
// The capture is retried if a silo did not stay at that position, or if the set of silos has changed. The second phase pulls the
// captured parts in chunks, and writes them with package backup: the ledger from one silo, the variables merged from all silos,
// the events of streams, and the stored files.

// ErrIncomplete is the Cause of a [*Refused] if a backup would lack data that only a silo that is down has.
var ErrIncomplete = errors.New("a silo that keeps variables is down")

// ErrBackupBase means that the base of an incremental backup, the earlier backup that it builds on, is missing, damaged,
// replaced, or from another cluster.
var ErrBackupBase = backup.ErrBase

// ErrLostFile is the Cause of a [*Refused] if the bytes of some stored files are missing, damaged or unreadable. The backup is
// finished nevertheless: it has everything else, and can be restored.
var ErrLostFile = backup.ErrLostFile

// errOldBuild is the Cause of a [*Refused] if a silo's build cannot tell whether a backup would be consistent.
var errOldBuild = errors.New("its build cannot tell whether a backup is consistent")

// Backup describes a backup: see [Operator.Backup].
//
//	Format   int             // the version of its layout
//	Cluster  string          // the id of the cluster that it was taken from
//	Taken    time.Time
//	Position uint64          // in the ledger: the backup has every transaction up to it, and none after it
//	Silos    []string        // the addresses of the silos that took part
//	Missing  []string        // the silos that were dead; the backup lacks the writes to variables that only they had
//	Files    map[string]File // the Size and SHA256 of each file by name, as a restore creates it
//	Streams  File            // the same for the file of events; zero if there is none
//	Base     Base            // zero unless it is incremental: the base's Dir and SHA256, and Chain, how many bases it needs
//	Changes  map[string]File // the part of each file that is in an incremental backup's own directory
//	Stored   *Stored         // describes the files of package grains/files; nil if the cluster has never had one
type Backup = backup.Manifest

// BackupOptions are the options of [Operator.Backup].
type BackupOptions struct {
	// Partial takes a backup although silos that keep variables are dead. The backup lacks the data that only they have: writes
	// that reached no other replica, and variables with one replica. If the silos' own NATS servers are unavailable, it lacks
	// everything that they store, and Backup.HasStreams is false. Stored files whose bytes are lost cause no [ErrLostFile].
	Partial bool
	// WithoutFiles leaves out the bytes of all files of package grains/files. A restored cluster lists them, and cannot read them.
	WithoutFiles bool
	// Progress, if set, is called periodically with the number of bytes received so far.
	Progress func(bytes int64)
	// Base, if set, is the directory of an earlier backup of this cluster, which may be incremental itself. The new backup then
	// stores only what has changed since. It needs the base whenever it is read, at the same relative path.
	//
	// The base is identified by that path and by a hash of its contents. If Base is a symbolic link, the backup names its target.
	// Silos keep nothing about earlier backups, so any number of chains can exist side by side. The costs:
	//
	//   - Disk: each state, variable and event that is new or has changed, and a few bytes for its position. A large value
	//     with a small change may be stored whole.
	//   - Network: a hash and a key for each section of about 2 KiB, and the sections that differ. Small variables are mostly
	//     sent again if each silo has only some of them.
	//   - Time: it grows with all data. Silos read as much as for a full backup, and the chain is read several times.
	//   - Memory: a few megabytes for each silo more than a full backup takes.
	//   - Open files: one for each backup of the chain, times the number of silos plus three. Each has a buffer of 32 KiB.
	Base string
}

// maxCaptureAttempts is the maximum number of attempts to bring the silos to one position of the ledger.
const maxCaptureAttempts = 8

// Backup writes a consistent copy of the cluster's data into a new directory: the transactional state of all grains, and all
// variables, at one position of the ledger. It contains every transaction up to that position completely, and none after it.
// Variables also contain the writes that were made outside transactions until that moment. The backup includes the events and
// states in the silos' own NATS servers and the files of package grains/files, but not the membership. Transactions pause for a
// few milliseconds, until all silos are at one position. The data is then fetched while the cluster keeps running. Backup needs
// enough memory for the largest variable.
//
// Several ledgers (silo.Config.Ledgers) are captured at one moment, and one silo merges them on its disk. The backup can be
// restored with any number of ledgers.
//
// Errors: ErrBackupBase; *NoSilo; *Refused with ErrIncomplete, ErrUnreachable if a silo is alive in the membership but does not
// answer, ErrNotNow if no silo is up or the silos do not stay at a common position, ErrNotOperator, or files.ErrStorage if
// the storage of files has been failing for two minutes. With ErrLostFile it also returns the finished backup, whose
// Stored.Lost lists what it lacks. All silos must have this build.
func (o *Operator) Backup(ctx context.Context, dir string, options BackupOptions) (_ *Backup, err error) {
	b := &backupRun{Operator: o, options: options, id: rand.Uint64()}
	if options.Base != "" {
		b.base, err = backup.Open(options.Base)
		if err != nil {
			return nil, fmt.Errorf("cluster: backup: %w. Name another, or take a full backup: %w", ErrBackupBase, err)
		}
		defer b.closeBase()
	}

	if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
		defer func() { _ = os.Remove(dir) }() // only if it is still empty: the backup was refused
	}

	w, err := backup.CreateOn(dir, b.base)
	if err != nil {
		return nil, err
	}
	defer b.askAll(context.WithoutCancel(ctx), link.BackupRequest{Op: link.BackupEnd}) // a silo that misses this drops its snapshot after a while

	for attempt := 1; ; attempt++ {
		err := b.capture(ctx)
		if err == nil {
			break
		}
		if !errors.Is(err, ErrNotNow) || attempt == maxCaptureAttempts || ctx.Err() != nil {
			return nil, err
		}

		backoff.Sleep(ctx, retryInterval)
	}
	defer b.keepSnapshotsAlive(ctx)()

	if err := w.Write(backup.Ledger, func(dest io.Writer) error {
		_, err := io.Copy(dest, b.openPart(ctx, b.addrs[0], link.BackupLedger))
		return err
	}); err != nil {
		return nil, err
	}

	if err := w.Write(backup.Variables, func(dest io.Writer) error { return b.writeVariables(ctx, dest) }); err != nil {
		return nil, err
	}
	if err := b.writeStreams(ctx, w); err != nil {
		return nil, err
	}

	m := Backup{Cluster: b.cluster, Taken: b.taken, Position: b.position, Silos: b.addrs, Missing: b.missing}
	var lost error
	m.Stored, lost = b.writeFiles(ctx, w)
	if lost != nil && !errors.Is(lost, ErrLostFile) {
		return nil, lost
	}
	if err := w.Finish(m); err != nil {
		return nil, err
	}

	finished, err := backup.Read(dir)
	return finished, cmp.Or(err, lost)
}

// keepAliveInterval is a quarter of the time for which a silo keeps an unused snapshot.
const keepAliveInterval = 30 * time.Second

// keepSnapshotsAlive makes all silos keep their snapshots, including silos that have not been pulled from yet, until stop is
// called.
func (b *backupRun) keepSnapshotsAlive(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		for backoff.Sleep(ctx, keepAliveInterval) {
			// A pull with sequence number 0 is refused, but the silo counts it as a use of its snapshot.
			_, _ = b.askAll(ctx, link.BackupRequest{Op: link.BackupPull, Part: link.BackupOwed})
		}
	})

	return func() {
		cancel()
		group.Wait()
	}
}

// backupRun is the state of a backup in progress.
type backupRun struct {
	*Operator
	options   BackupOptions
	id        uint64
	base      *backup.Chain // nil for a full backup
	baseFiles []io.Closer   // files of the base

	cluster     string
	addrs       []string
	missing     []string
	taken       time.Time
	position    uint64
	prepared    bool   // prepare has finished asking the silos for the events of streams
	streamsSilo string // the silo that has the events of streams ready to be pulled, if any
	prepareErr  error  // the reason why no silo could prepare the events
	filesSilo   string // the silo that sends the bytes of stored files, if there are any

	mu    sync.Mutex
	bytes int64
}

func (b *backupRun) closeBase() {
	for _, f := range b.baseFiles {
		_ = f.Close() // it was only read
	}
}

func (b *backupRun) refused(silo string, cause error, format string, args ...any) error {
	return &Refused{"backup", silo, cause, fmt.Sprintf(format, args...)}
}

// findParticipants inspects the cluster, and chooses the silos that take part.
func (b *backupRun) findParticipants(ctx context.Context) (incarnations []string, err error) {
	r, err := inspect(ctx, nodeOf(b.Operator), b.seeds, Inspection{})
	if err != nil {
		return nil, err
	}
	return b.chooseParticipants(r)
}

// chooseParticipants sets b.addrs to the live silos, which all take part, and b.missing to the dead ones that may have data:
// voters, and those that have neither handed their variables over nor been removed. It returns the ids and incarnations of both,
// sorted. After an error both lists are unchanged, so that BackupEnd reaches each silo with a snapshot.
func (b *backupRun) chooseParticipants(r *Report) (incarnations []string, err error) {
	if b.base != nil && b.base.Cluster != r.Cluster {
		return nil, fmt.Errorf("cluster: backup: %w: %s is of cluster %s, and this is cluster %s: take a full backup",
			ErrBackupBase, b.options.Base, b.base.Cluster, r.Cluster)
	}

	var addrs, missing []string
	for _, s := range r.Silos {
		switch {
		case s.State == stateDead || s.State == stateAbsent:
			if s.Log == LogVoter || s.State == stateDead && s.Log != LogNone && !s.handedOver {
				missing = append(missing, s.Addr)
				incarnations = append(incarnations, fmt.Sprint(s.ID, s.Incarnation, s.State))
			}
		// Silent is the reason why a silo did not answer. UnreachedLeader is a leader that other silos follow, but that did not answer.
		case s.Silent != "" && r.Leader == "" && r.UnreachedLeader == "":
			return nil, b.refused(s.Addr, ErrUnreachable, "%s: wait until it answers, because a backup needs a quorum. %s", s.Silent, adviceRecover)
		case s.Silent != "":
			return nil, b.refused(s.Addr, ErrUnreachable, "%s: wait until it answers, or until the others have found it dead", s.Silent)
		default:
			addrs = append(addrs, s.Addr)
			incarnations = append(incarnations, fmt.Sprint(s.ID, s.Incarnation))
		}
	}

	if len(missing) > 0 && !b.options.Partial {
		return nil, b.refused(strings.Join(missing, ", "), ErrIncomplete,
			"start it, remove it if it is gone permanently, or take a partial backup, without what it alone has")
	}
	if len(addrs) == 0 { // a silo that is still starting may report that all are dead
		return nil, b.refused("", ErrNotNow, "no silo is up: wait until one has started")
	}

	b.cluster = r.Cluster
	b.addrs = addrs
	b.missing = missing
	slices.Sort(incarnations)

	return incarnations, nil
}

// capture makes all silos capture their data at one position of the ledger.
func (b *backupRun) capture(ctx context.Context) error {
	before, err := b.findParticipants(ctx)
	if err != nil {
		return err
	}
	if err := b.prepare(ctx); err != nil {
		return err
	}

	err = b.pauseAndCapture(ctx)

	// BackupGoOn makes the silos resume the ledger. A silo that misses this request resumes by itself.
	resumed, resumeErr := b.askAll(context.WithoutCancel(ctx), link.BackupRequest{Op: link.BackupGoOn})
	if err != nil {
		return err
	}

	for i, r := range resumed {
		// Stayed confirms that the silo has applied nothing since the capture. A build that cannot tell does not set it.
		if r != nil && r.Status == link.AdminOK && !r.Stayed {
			return b.refused(b.addrs[i], errOldBuild, "upgrade it, and back up when all silos have the new build")
		}
	}

	if resumeErr != nil {
		return resumeErr
	}

	b.taken = time.Now().UTC().Truncate(time.Second)

	// A silo that has joined meanwhile was not paused, and the entries that it has applied may have reached the other silos. A
	// silo that has finished its handover meanwhile may have done so after the capture.
	after, err := b.findParticipants(ctx)
	if err == nil && !slices.Equal(before, after) {
		err = b.refused("", ErrNotNow, "silos joined or left during the capture")
	}

	return err
}

// prepareRounds is the minimum number of times that each silo is asked for the events. A silo that cannot get them may take half
// a minute to report that.
const prepareRounds = 2

// prepare makes one silo get the events of streams ready to be pulled. It does so once per backup, however many capture attempts
// there are. A partial backup continues without the events if no silo can get them.
func (b *backupRun) prepare(ctx context.Context) error {
	start := time.Now()
	for round := 1; !b.prepared; round++ {
		if round > 1 {
			backoff.Sleep(ctx, retryInterval) // if ctx has ended, the next request fails
		}

		err := b.prepareAny(ctx)
		if err != nil && !errors.Is(err, ErrNotNow) {
			return err
		}

		// A round may fail at once: a stream that has just got a new replica has no leader for a moment.
		exhausted := round >= prepareRounds && time.Since(start) >= retryTimeLimit
		b.prepared = err == nil || exhausted
		if b.prepared && !b.options.Partial { // the silos' NATS servers may have no majority
			b.prepareErr = err
		}
	}

	return b.prepareErr
}

// prepareAny asks each silo in turn, until one has the events ready.
func (b *backupRun) prepareAny(ctx context.Context) (lastErr error) {
	for i := 0; i < len(b.addrs); {
		reply, err := b.askSilo(ctx, b.addrs[i], link.BackupRequest{Op: link.BackupPrepare})
		switch {
		case errors.Is(err, ErrNotNow):
			i = i + 1
			lastErr = err
		case err != nil:
			return err
		case !reply.Archives: // this silo has no event log to back up
			i++
		case reply.End: // the events are ready; until then, the loop asks the same silo again
			b.streamsSilo = b.addrs[i]
			return nil
		}
	}

	return lastErr
}

// writeStreams writes the file of events, if there are any.
func (b *backupRun) writeStreams(ctx context.Context, w *backup.Writer) error {
	if b.streamsSilo == "" {
		return nil
	}

	src := bufio.NewReader(b.openPart(ctx, b.streamsSilo, link.BackupStreams))
	if _, err := src.Peek(1); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return err
	}

	return w.Write(backup.Streams, func(dest io.Writer) error {
		_, err := io.Copy(dest, src)
		return err
	})
}

// pauseAndCapture makes all silos pause the ledger, advance to the position of the furthest silo, and capture their data there.
func (b *backupRun) pauseAndCapture(ctx context.Context) error {
	pauseReplies, err := b.askAll(ctx, link.BackupRequest{Op: link.BackupHold})
	if err != nil {
		return err
	}

	b.position = 0
	for _, r := range pauseReplies {
		b.position = max(b.position, r.Position)
	}

	leaders, err := b.leaders(pauseReplies)
	if err != nil {
		return err
	}

	captured, err := b.askAll(ctx, link.BackupRequest{Op: link.BackupCapture, Position: b.position, Leaders: leaders, KnowsFiles: true})
	if err == nil {
		b.chooseFilesSilo(captured)
	}

	return err
}

// leaders lists the silos that lead ledgers 1 and up, if there are several. pauseReplies are the silos' replies to the request to
// pause (BackupHold). The leader of ledger 0 must take part too.
func (b *backupRun) leaders(pauseReplies []*link.BackupReply) (addrs []string, err error) {
	if len(pauseReplies) == 0 || pauseReplies[0].Ledgers == 0 {
		return nil, nil
	}

	for number := 0; number <= pauseReplies[0].Ledgers; number++ {
		i := slices.IndexFunc(pauseReplies, func(r *link.BackupReply) bool { return slices.Contains(r.Leads, number) })
		if i < 0 {
			return nil, b.refused("", ErrNotNow, "ledger %d has no leader: see siloctl status", number)
		}
		addrs = append(addrs, b.addrs[i])
	}

	return addrs[1:], nil
}

// askAll sends r to all participating silos concurrently.
func (b *backupRun) askAll(ctx context.Context, r link.BackupRequest) ([]*link.BackupReply, error) {
	replies := make([]*link.BackupReply, len(b.addrs))
	errs := make([]error, len(b.addrs))
	var group sync.WaitGroup
	for i, addr := range b.addrs {
		group.Go(func() { replies[i], errs[i] = b.askSilo(ctx, addr, r) })
	}

	group.Wait()
	return replies, errors.Join(errs...)
}

// askSilo sends r to one silo.
func (b *backupRun) askSilo(ctx context.Context, addr string, r link.BackupRequest) (*link.BackupReply, error) {
	requestCtx, cancel := context.WithTimeout(ctx, 2*commandTimeout)
	defer cancel()

	r.Backup = b.id
	answer, err := nodeOf(b.Operator).Request(requestCtx, addr, link.ServiceBackup, r.Append(nil))
	if err != nil {
		advice := "see siloctl status, and try again"
		switch {
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			advice = "allow the backup more time"
		case ctx.Err() != nil:
			advice = "the backup was cancelled"
		case strings.Contains(err.Error(), "no handler for service"): // release 0.1 has no status code for this
			advice = "the silo is starting, or runs release 0.1: back up when all silos are upgraded and active"
		}

		return nil, b.refused(addr, ErrUnreachable, "%v: %s", err, advice)
	}

	reply, err := link.DecodeBackupReply(answer)
	if err == nil && reply.Status != link.AdminOK {
		err = b.refused(addr, causeByStatus[reply.Status], "%s", reply.Detail)
	}

	return reply, err
}

// openPart returns a reader for one part of a silo's snapshot.
func (b *backupRun) openPart(ctx context.Context, addr string, part link.BackupPart) io.Reader {
	return &partReader{b: b, ctx: ctx, addr: addr, request: link.BackupRequest{Op: link.BackupPull, Part: part}}
}

// partReader reads one part of a snapshot, chunk by chunk.
type partReader struct {
	b        *backupRun
	ctx      context.Context // the backup's context, stored here because Read takes none
	addr     string
	request  link.BackupRequest
	receiver *backup.Receiver // nil unless data that is in the base is read from there
	unread   []byte
	atEnd    bool
}

// maxPullAttempts is the maximum number of attempts to fetch a chunk.
const maxPullAttempts = 5

func (p *partReader) Read(buf []byte) (int, error) {
	for len(p.unread) == 0 {
		if p.atEnd {
			return 0, io.EOF
		}
		if err := p.next(); err != nil {
			return 0, err
		}
	}

	n := copy(buf, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

// partFiles maps each part to the file of the base backup that holds it.
var partFiles = map[link.BackupPart]string{link.BackupLedger: backup.Ledger, link.BackupVariables: backup.Variables, link.BackupStreams: backup.Streams}

// next gets one chunk, which may be empty.
func (p *partReader) next() error {
	// For an incremental backup, Outlined asks the silo for a hash list (Outline) of the data that comes next. The receiver looks the
	// hashes up in the base, and the next request selects (Wanted) only the sections that the base lacks.
	if name := partFiles[p.request.Part]; p.request.Seq == 0 && p.b.base != nil && name != "" {
		f, err := p.b.base.File(name)
		if err != nil {
			return err
		}
		p.b.baseFiles, p.receiver, p.request.Outlined = append(p.b.baseFiles, f), backup.NewReceiver(name, f), name
	}

	p.request.Seq++
	reply, err := p.b.askSilo(p.ctx, p.addr, p.request)
	for attempt := 1; errors.Is(err, ErrUnreachable) && attempt < maxPullAttempts && p.ctx.Err() == nil; attempt++ {
		reply, err = p.b.askSilo(p.ctx, p.addr, p.request)
	}

	if err != nil {
		return err
	}

	p.b.addProgress(len(reply.Data) + len(reply.Outline))
	if p.receiver != nil {
		reply.Data, p.request.Wanted, err = p.receiver.Next(reply.Data, reply.Outline)
		if err != nil {
			return err
		}
	}

	p.unread = reply.Data
	p.atEnd = reply.End
	return nil
}

// addProgress counts bytes that have arrived, and reports the progress.
func (b *backupRun) addProgress(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.bytes += int64(n)
	if b.options.Progress != nil {
		b.options.Progress(b.bytes)
	}
}

// writeVariables merges the variables of all silos into one sorted file. All silos send them in the same order. Equal states of a
// variable are written once. States that differ are all written, and are merged when they are read.
func (b *backupRun) writeVariables(ctx context.Context, dest io.Writer) error {
	type source struct {
		from *bufio.Reader
		next *backup.Record
	}

	var sources []*source
	advance := func(s *source) (err error) {
		s.next, err = backup.ReadRecord(s.from)
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}

	for _, addr := range b.addrs {
		s := &source{from: bufio.NewReaderSize(b.openPart(ctx, addr, link.BackupVariables), 64<<10)}
		if err := advance(s); err != nil {
			return err
		}
		sources = append(sources, s)
	}

	for {
		var first *backup.Record
		for _, s := range sources {
			if s.next != nil && (first == nil || s.next.Before(first)) {
				first = s.next
			}
		}

		if first == nil {
			break
		}

		var written [][]byte
		for _, s := range sources {
			for s.next != nil && s.next.ID == first.ID {
				state := s.next.State
				if !slices.ContainsFunc(written, func(other []byte) bool { return bytes.Equal(other, state) }) {
					written = append(written, state)
					if _, err := dest.Write(backup.AppendRecord(nil, first.ID, state)); err != nil {
						return err
					}
				}

				if err := advance(s); err != nil {
					return err
				}
			}
		}
	}

	// The ledger still holds the changes that transactions made to variables whose replicas are all down. BackupOwed is the part
	// that has them.
	_, err := io.Copy(dest, b.openPart(ctx, b.addrs[0], link.BackupOwed))
	return err
}

// VerifyBackup reads and checks a whole backup, and describes it. It contacts no silo. It reads the bases of an incremental
// backup too, and fails with [ErrBackupBase] if one has changed.
func VerifyBackup(dir string) (*Backup, error) { return backup.Verify(dir) }

// RestoreBackup creates a new data directory from a backup. The silo that is started with it (silo.Config.DataDir) bootstraps a
// new cluster alone, with a new id and the data of the backup. Other silos join that silo: start them with empty directories and
// its address in their Config.Join. The new cluster and the one that the backup was taken from refuse each other. Restore a
// backup for one silo only: a second one does not start (*silo.SecondRestore). The directory gets all data, also from an
// incremental backup.
func RestoreBackup(dir, dataDir string) (*Backup, error) { return backup.Prepare(dir, dataDir) }
