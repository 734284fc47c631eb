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

// Operator.Backup drives a backup from the administrator's process, by requests of link.ServiceBackup. First it captures:
// all silos stop applying the ledger, advance to the position of the furthest, keep what they have there, and go on. It
// tries again if a silo did not stay at that position, or the silos have changed. Then it pulls the captured parts in
// chunks, and writes them with package backup: the ledger from one silo, the variables merged from all, the events, and the
// stored files.

// ErrIncomplete is the Cause of a [*Refused] if a backup would lack data that only a silo that is down has.
var ErrIncomplete = errors.New("a silo that keeps variables is down")

// ErrBackupBase says that the base of an incremental backup is missing, damaged, replaced, or of another cluster.
var ErrBackupBase = backup.ErrBase

// ErrLostFile is the Cause of a [*Refused] if the bytes of some stored files are missing, damaged or unreadable. The backup is
// finished nevertheless: it has everything else, and can be restored.
var ErrLostFile = backup.ErrLostFile

// errOldBuild is the Cause of a [*Refused] if a silo's build cannot tell whether a backup would be consistent.
var errOldBuild = errors.New("its build cannot tell whether a backup is consistent")

// Backup describes a backup: see [Operator.Backup].
//
//	Format   int             // the version of its layout
//	Cluster  string          // the id of the cluster that it was taken of
//	Taken    time.Time
//	Position uint64          // of the ledger: the backup has every atomic block up to it, and none after it
//	Silos    []string        // the addresses of the silos that took part
//	Missing  []string        // the silos that were dead; it lacks what they alone had of variables
//	Files    map[string]File // the Size and SHA256 of each file by name, as a restore makes it
//	Streams  File            // likewise of the file with events; zero if there is none
//	Base     Base            // zero unless it is incremental: the base's Dir and SHA256, and Chain, how many bases it needs
//	Changes  map[string]File // what the directory of an incremental backup itself has of each file
//	Stored   *Stored         // describes the files of package grains/files; nil if the cluster has never had one
type Backup = backup.Manifest

// BackupOptions are the options of [Operator.Backup].
type BackupOptions struct {
	// Partial takes a backup although silos that keep variables are dead. It lacks what they alone have: writes that
	// reached no other replica, and variables with one replica. If the silos' own NATS servers do not serve, it lacks all that
	// they keep, and Backup.HasStreams is false. Stored files whose bytes are lost cause no [ErrLostFile].
	Partial bool
	// WithoutFiles leaves out the bytes of all files of package grains/files. A restored cluster lists them, and cannot read them.
	WithoutFiles bool
	// Progress, if set, is called now and then with the bytes that have come so far.
	Progress func(bytes int64)
	// Base, if set, is the directory of an earlier backup of this cluster, which may be incremental itself. The new backup then
	// stores only what has changed since. It needs the base whenever it is read, at the same relative path.
	//
	// The base is named by that path and by a hash of its contents. If Base is a symbolic link, the backup names its target.
	// Silos keep nothing about earlier backups, so any number of chains can go on side by side. The costs:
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

// backupTries is how often the silos are asked to come to one position of the ledger.
const backupTries = 8

// Backup writes a consistent copy of what the cluster holds into a new directory: the state of all grains that is
// changed in atomic blocks, and all variables, at one position of the ledger. Every block up to it is there whole,
// and none after it; variables also contain what was written to them outside of blocks until that moment. The
// membership is not part of it. The events and states in the silos' own NATS servers are, and so are the files of package
// grains/files. Blocks wait for some milliseconds until all silos are at one position. Their data is
// then fetched while the cluster goes on. It needs memory for the largest variable.
//
// Several ledgers (silo.Config.Ledgers) are captured at one moment, and one silo merges them on its disk. The backup can be
// restored with any number of ledgers.
//
// Errors: ErrBackupBase; *NoSilo; *Refused with ErrIncomplete, ErrUnreachable if a silo is alive in the membership but does not
// answer, ErrNotNow if no silo is up or the silos do not stay at a common position, ErrNotOperator, or files.ErrStorage if
// the storage of files has been failing for two minutes. With ErrLostFile it also returns the finished backup, whose
// Stored.Lost lists what it lacks. All silos must have this build.
func (o *Operator) Backup(ctx context.Context, dir string, options BackupOptions) (_ *Backup, err error) {
	b := &backingUp{Operator: o, options: options, id: rand.Uint64()}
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
	defer b.all(context.WithoutCancel(ctx), link.BackupRequest{Op: link.BackupEnd}) // a silo that misses this drops its capture after a while

	for try := 1; ; try++ {
		err := b.capture(ctx)
		if err == nil {
			break
		}
		if !errors.Is(err, ErrNotNow) || try == backupTries || ctx.Err() != nil {
			return nil, err
		}

		backoff.Sleep(ctx, orderEvery)
	}
	defer b.keep(ctx)()

	if err := w.Write(backup.Ledger, func(to io.Writer) error {
		_, err := io.Copy(to, b.pulled(ctx, b.addrs[0], link.BackupLedger))
		return err
	}); err != nil {
		return nil, err
	}

	if err := w.Write(backup.Variables, func(to io.Writer) error { return b.variables(ctx, to) }); err != nil {
		return nil, err
	}
	if err := b.streams(ctx, w); err != nil {
		return nil, err
	}

	m := Backup{Cluster: b.cluster, Taken: b.taken, Position: b.position, Silos: b.addrs, Missing: b.missing}
	var lost error
	m.Stored, lost = b.files(ctx, w)
	if lost != nil && !errors.Is(lost, ErrLostFile) {
		return nil, lost
	}
	if err := w.Finish(m); err != nil {
		return nil, err
	}

	finished, err := backup.Read(dir)
	return finished, cmp.Or(err, lost)
}

// keepEvery is a quarter of the time for which a silo keeps a capture that nobody pulls.
const keepEvery = 30 * time.Second

// keep has all silos keep their captures, also those whose turn has not come, until stop is called.
func (b *backingUp) keep(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var keeps sync.WaitGroup
	keeps.Go(func() {
		for backoff.Sleep(ctx, keepEvery) {
			_, _ = b.all(ctx, link.BackupRequest{Op: link.BackupPull, Part: link.BackupOwed}) // pull 0 is refused, and counts as a use
		}
	})

	return func() {
		cancel()
		keeps.Wait()
	}
}

// backingUp is a backup that is being taken.
type backingUp struct {
	*Operator
	options BackupOptions
	id      uint64
	base    *backup.Chain // nil for a full backup
	opened  []io.Closer   // files of the base

	cluster    string
	addrs      []string
	missing    []string
	taken      time.Time
	position   uint64
	prepared   bool   // the silos were asked for their events
	archiver   string // the silo that has prepared them, if any
	unprepared error  // why no silo could
	filesAt    string // the silo that sends the bytes of stored files, if there are any

	mu    sync.Mutex
	bytes int64
}

func (b *backingUp) closeBase() {
	for _, f := range b.opened {
		_ = f.Close() // it was only read
	}
}

func (b *backingUp) refused(silo string, cause error, format string, args ...any) error {
	return &Refused{"backup", silo, cause, fmt.Sprintf(format, args...)}
}

// members inspects the cluster, and chooses the silos that take part.
func (b *backingUp) members(ctx context.Context) (incarnations []string, err error) {
	r, err := inspect(ctx, nodeOf(b.Operator), b.seeds, Inspection{})
	if err != nil {
		return nil, err
	}
	return b.choose(r)
}

// choose sets b.addrs to the living silos, which all take part, and b.missing to the dead ones that may have data: voters, and
// those that have neither handed their variables over nor been removed. It returns the ids and incarnations of both, sorted.
// After an error both lists stay, so that BackupEnd reaches each silo with a capture.
func (b *backingUp) choose(r *Report) (incarnations []string, err error) {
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

// capture has all silos capture what they have at one position of the ledger.
func (b *backingUp) capture(ctx context.Context) error {
	before, err := b.members(ctx)
	if err != nil {
		return err
	}
	if err := b.prepare(ctx); err != nil {
		return err
	}

	err = b.captureHeld(ctx)

	// A silo that misses this request goes on by itself.
	stayed, late := b.all(context.WithoutCancel(ctx), link.BackupRequest{Op: link.BackupGoOn})
	if err != nil {
		return err
	}

	for i, r := range stayed {
		if r != nil && r.Status == link.AdminOK && !r.Stayed {
			return b.refused(b.addrs[i], errOldBuild, "upgrade it, and back up when all silos have the new build")
		}
	}

	if late != nil {
		return late
	}

	b.taken = time.Now().UTC().Truncate(time.Second)

	// A silo that has come meanwhile was not held, and what it had applied may have reached the others. One that has
	// finished its handover meanwhile may have done so after the capture.
	after, err := b.members(ctx)
	if err == nil && !slices.Equal(before, after) {
		err = b.refused("", ErrNotNow, "silos come and go")
	}

	return err
}

// prepareRounds is how often each silo is asked for the events, at least. One that cannot get them may take half a minute to say so.
const prepareRounds = 2

// prepare has one silo get the events of streams ready. It does so once for a backup, however often capture is tried. A
// partial backup goes on without the events if no silo can get them.
func (b *backingUp) prepare(ctx context.Context) error {
	began := time.Now()
	for round := 1; !b.prepared; round++ {
		if round > 1 {
			backoff.Sleep(ctx, orderEvery) // if ctx has ended, the next request fails
		}

		err := b.prepareAny(ctx)
		if err != nil && !errors.Is(err, ErrNotNow) {
			return err
		}

		// A round may fail at once: a stream that has just got a new replica has no leader for a moment.
		enough := round >= prepareRounds && time.Since(began) >= notNowLimit
		b.prepared = err == nil || enough
		if b.prepared && !b.options.Partial { // their servers may have no majority
			b.unprepared = err
		}
	}

	return b.unprepared
}

// prepareAny asks one silo after the other, until one has the events ready.
func (b *backingUp) prepareAny(ctx context.Context) (failed error) {
	for i := 0; i < len(b.addrs); {
		reply, err := b.step(ctx, b.addrs[i], link.BackupRequest{Op: link.BackupPrepare})
		switch {
		case errors.Is(err, ErrNotNow):
			i = i + 1
			failed = err
		case err != nil:
			return err
		case !reply.Archives:
			i++
		case reply.End:
			b.archiver = b.addrs[i]
			return nil
		}
	}

	return failed
}

// streams writes the file of events, if there are any.
func (b *backingUp) streams(ctx context.Context, w *backup.Writer) error {
	if b.archiver == "" {
		return nil
	}

	from := bufio.NewReader(b.pulled(ctx, b.archiver, link.BackupStreams))
	if _, err := from.Peek(1); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return err
	}

	return w.Write(backup.Streams, func(to io.Writer) error {
		_, err := io.Copy(to, from)
		return err
	})
}

// captureHeld has all silos hold the ledger, go on to the position of the furthest, and capture what they have there.
func (b *backingUp) captureHeld(ctx context.Context) error {
	held, err := b.all(ctx, link.BackupRequest{Op: link.BackupHold})
	if err != nil {
		return err
	}

	b.position = 0
	for _, r := range held {
		b.position = max(b.position, r.Position)
	}

	leaders, err := b.leaders(held)
	if err != nil {
		return err
	}

	captured, err := b.all(ctx, link.BackupRequest{Op: link.BackupCapture, Position: b.position, Leaders: leaders, KnowsFiles: true})
	if err == nil {
		b.chooseForFiles(captured)
	}

	return err
}

// leaders lists the silos that hold ledgers 1 and up, if there are several. The leader of ledger 0 must take part too.
func (b *backingUp) leaders(held []*link.BackupReply) (addrs []string, err error) {
	if len(held) == 0 || held[0].Ledgers == 0 {
		return nil, nil
	}

	for number := 0; number <= held[0].Ledgers; number++ {
		i := slices.IndexFunc(held, func(r *link.BackupReply) bool { return slices.Contains(r.Leads, number) })
		if i < 0 {
			return nil, b.refused("", ErrNotNow, "ledger %d has no leader: see siloctl status", number)
		}
		addrs = append(addrs, b.addrs[i])
	}

	return addrs[1:], nil
}

// all asks all that take part at once.
func (b *backingUp) all(ctx context.Context, r link.BackupRequest) ([]*link.BackupReply, error) {
	replies := make([]*link.BackupReply, len(b.addrs))
	errs := make([]error, len(b.addrs))
	var asks sync.WaitGroup
	for i, addr := range b.addrs {
		asks.Go(func() { replies[i], errs[i] = b.step(ctx, addr, r) })
	}

	asks.Wait()
	return replies, errors.Join(errs...)
}

// step asks one silo.
func (b *backingUp) step(ctx context.Context, addr string, r link.BackupRequest) (*link.BackupReply, error) {
	asking, cancel := context.WithTimeout(ctx, 2*orderTimeout)
	defer cancel()

	r.Backup = b.id
	answer, err := nodeOf(b.Operator).Request(asking, addr, link.ServiceBackup, r.Append(nil))
	if err != nil {
		advice := "see siloctl status, and try again"
		switch {
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			advice = "allow the backup more time"
		case ctx.Err() != nil:
			advice = "the backup was cancelled"
		case strings.Contains(err.Error(), "no handler for service"): // the first release has no status for it
			advice = "the silo is starting, or has the first release: back up when all silos are upgraded and active"
		}

		return nil, b.refused(addr, ErrUnreachable, "%v: %s", err, advice)
	}

	reply, err := link.DecodeBackupReply(answer)
	if err == nil && reply.Status != link.AdminOK {
		err = b.refused(addr, causes[reply.Status], "%s", reply.Detail)
	}

	return reply, err
}

// pulled is a part of what a silo has captured.
func (b *backingUp) pulled(ctx context.Context, addr string, part link.BackupPart) io.Reader {
	return &pull{b: b, ctx: ctx, addr: addr, request: link.BackupRequest{Op: link.BackupPull, Part: part}}
}

// pull reads a part, chunk by chunk.
type pull struct {
	b        *backingUp
	ctx      context.Context // of the backup, as readers have none
	addr     string
	request  link.BackupRequest
	receiver *backup.Receiver // nil unless the base is asked first
	rest     []byte
	end      bool
}

// pullTries is how often a chunk is asked for.
const pullTries = 5

func (p *pull) Read(into []byte) (int, error) {
	for len(p.rest) == 0 {
		if p.end {
			return 0, io.EOF
		}
		if err := p.next(); err != nil {
			return 0, err
		}
	}

	n := copy(into, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// partFiles are the files of a base in which the parts are looked for.
var partFiles = map[link.BackupPart]string{link.BackupLedger: backup.Ledger, link.BackupVariables: backup.Variables, link.BackupStreams: backup.Streams}

// next gets one chunk, which may be empty.
func (p *pull) next() error {
	if name := partFiles[p.request.Part]; p.request.Seq == 0 && p.b.base != nil && name != "" {
		f, err := p.b.base.File(name)
		if err != nil {
			return err
		}
		p.b.opened, p.receiver, p.request.Outlined = append(p.b.opened, f), backup.NewReceiver(name, f), name
	}

	p.request.Seq++
	reply, err := p.b.step(p.ctx, p.addr, p.request)
	for try := 1; errors.Is(err, ErrUnreachable) && try < pullTries && p.ctx.Err() == nil; try++ {
		reply, err = p.b.step(p.ctx, p.addr, p.request)
	}

	if err != nil {
		return err
	}

	p.b.came(len(reply.Data) + len(reply.Outline))
	if p.receiver != nil {
		reply.Data, p.request.Wanted, err = p.receiver.Next(reply.Data, reply.Outline)
		if err != nil {
			return err
		}
	}

	p.rest = reply.Data
	p.end = reply.End
	return nil
}

// came counts bytes that have arrived, and reports the progress.
func (b *backingUp) came(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.bytes += int64(n)
	if b.options.Progress != nil {
		b.options.Progress(b.bytes)
	}
}

// variables merges the variables of all silos into one sorted file. All silos send them in the same order. Equal states of a
// variable are written once. States that differ are all written, and join to one when they are read.
func (b *backingUp) variables(ctx context.Context, to io.Writer) error {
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
		s := &source{from: bufio.NewReaderSize(b.pulled(ctx, addr, link.BackupVariables), 64<<10)}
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
					if _, err := to.Write(backup.AppendRecord(nil, first.ID, state)); err != nil {
						return err
					}
				}

				if err := advance(s); err != nil {
					return err
				}
			}
		}
	}

	// What blocks did to variables whose replicas are all down is in the ledger still.
	_, err := io.Copy(to, b.pulled(ctx, b.addrs[0], link.BackupOwed))
	return err
}

// VerifyBackup reads and checks a whole backup, and describes it. It asks no silo. It reads the bases of an incremental backup
// too, and fails with [ErrBackupBase] if one is not as it was.
func VerifyBackup(dir string) (*Backup, error) { return backup.Verify(dir) }

// RestoreBackup makes a new data directory from a backup. The silo that is started with it (silo.Config.DataDir)
// founds a new cluster alone, with a new id and the data of the backup. Other silos join that one: start them with
// empty directories and its address in their Config.Join. The new cluster and the one that the backup was taken from
// refuse each other. Restore a backup for one silo only: a second one does not start (*silo.SecondRestore).
// The directory gets all data, also from an incremental backup.
func RestoreBackup(dir, dataDir string) (*Backup, error) { return backup.Prepare(dir, dataDir) }
