package silo

import (
	"cmp"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// past is what a run knows of the eras of ledger 0.
type past struct {
	read      atomic.Pointer[readHistory]
	begun     atomic.Bool                  // this run has begun an era
	beginning chan struct{}                // one: held while it does
	told      atomic.Pointer[history.Mark] // the latest that a leader has answered a hand-in with

	// These are set before the run serves: the era in which it has entered the cluster, and when.
	first uint64
	since time.Time

	head atomic.Int64 // for how long the cluster had been up at since, as far as other silos have said
}

// uptime is for how long some silo of the cluster has always been up.
func (p *past) uptime() time.Duration { return time.Since(p.since) + time.Duration(p.head.Load()) }

// readHistory is one version of the record.
type readHistory struct {
	history.History
	version commit.Attempt
}

// history returns what this silo's replica of ledger 0 says of its past.
func (s *run) history() history.History { return s.readHistory().History }

func (s *run) readHistory() *readHistory {
	version, value, _ := s.ledger.Get(history.Key)
	if known := s.past.read.Load(); known != nil && known.version == version {
		return known
	}
	h, err := history.Decode(value)
	if err != nil {
		s.log.Warn("this silo takes the cluster for one that was never restored", "error", err)
	}
	known := &readHistory{h, version}
	s.past.read.Store(known)
	return known
}

// mark names the state of this silo's replica of ledger 0.
func (s *run) mark() history.Mark {
	pos := s.ledger.Pos() // before the history is read
	return s.history().Mark(pos)
}

// markAt names the state at the position of a hand-in, or a later one. A replica that is behind does not know its era.
func (s *run) markAt(pos uint64) history.Mark {
	if pos <= s.ledger.Pos() {
		return s.history().Mark(pos)
	}
	if told := s.past.told.Load(); told != nil && told.Position >= pos {
		return *told
	}
	return s.mark() // the leader is of an earlier release
}

// tellOfEra adds to the leader's answer what a proposer needs to know of the ledger's past.
func (s *run) tellOfEra(entry []byte, reply *link.LeaderReply) {
	const longestRegister = 32
	if commit.Form(entry) == formatOfDevices {
		reply.Era = s.history().Mark(reply.Applied).Era
	} else if len(entry) <= longestRegister {
		if all, _ := commit.DecodeEntry(entry); len(all) == 1 {
			if _, registers := all[0].(commit.Register); registers {
				reply.After = s.firstSequence()
			}
		}
	}
}

// firstSequence returns the sequence after which the ids of a new client number begin. It is 0 beside silos of earlier releases.
// Their ledgers hang if a number has a small sequence and then a large one, as it may after a start from copies.
func (s *run) firstSequence() uint64 {
	if t := s.views.Current(); t != nil && hasEarlierRelease(t) { // a leader need not serve yet
		return 0
	}
	return s.history().Sequence(time.Now())
}

// hearOfEra keeps the mark in the answer to a hand-in.
func (s *run) hearOfEra(reply *link.LeaderReply) {
	for told := s.past.told.Load(); reply.Era != 0 && (told == nil || told.Position < reply.Applied); told = s.past.told.Load() {
		s.past.told.CompareAndSwap(told, &history.Mark{Era: reply.Era, Position: reply.Applied})
	}
}

// crossingSuffix is empty while a silo of an earlier release may take a crossing over, and would repeat it without the suffix.
func (s *run) crossingSuffix() string {
	if upgraded, _ := s.upgraded(); !upgraded {
		return ""
	}
	return s.history().Suffix()
}

// judgeMark says whether the ledger has what a mark of a cluster stands for. After an error, ask again later.
func (s *run) judgeMark(ctx context.Context, cluster string, m history.Mark) (history.Verdict, error) {
	judge := func() history.Verdict {
		pos := s.ledger.Pos()
		return s.history().Judge(s.store.Cluster(), pos, cluster, m)
	}
	eras := s.history().Eras
	over := len(eras) > 0 && eras[len(eras)-1].ID > m.Era // the replica has all of the mark's era that the ledger will ever have
	if v := judge(); v.Relation != history.WentBack || over {
		return v, nil // every replica begins with the record of restores
	}
	if err := s.catchUp(ctx); err != nil {
		return history.Verdict{}, err
	}
	return judge(), nil
}

// stragglerTime is for how long a cluster that has just started waits for stores to say whether they have gone back in time.
const stragglerTime = 20 * time.Second

// askUptime asks other silos for how long the cluster has been up. A silo that restarts beside them waits for no stragglers.
func (s *run) askUptime() {
	ctx, cancel := context.WithTimeout(s.life, seedTimeout)
	defer cancel()
	others := slices.DeleteFunc(s.views.Current().Living(), func(m view.Member) bool { return m.ID == s.id })
	_ = atOnce(others[:min(len(others), seedsAtOnce)], func(m view.Member) error { // without an answer, this run's own time counts
		b, err := s.peers.With(link.ServiceUptime).Request(ctx, m.ID, nil)
		uptime, _ := binary.Varint(b)
		head := uptime - int64(time.Since(s.past.since))
		for had := s.past.head.Load(); had < head; had = s.past.head.Load() {
			s.past.head.CompareAndSwap(had, head)
		}
		return err
	})
}

// serveUptime is the handler of link.ServiceUptime.
func (s *run) serveUptime(context.Context, []byte) ([]byte, error) {
	if !s.isServing() {
		return nil, errStarting
	}
	return binary.AppendVarint(nil, int64(s.past.uptime())), nil
}

// judgePast says whether the cluster has what all marks of a device or a client stand for. After an error, ask again later.
func (s *run) judgePast(ctx context.Context, past *device.Past) (device.Verdict, error) {
	var stores []variables.Progress
	var oldest uint64 // of the eras
	for _, m := range past.Marks {
		if m.Store != 0 {
			stores = append(stores, variables.Progress{Store: m.Store, Run: m.Era, Position: m.Position})
			continue
		}
		v, err := s.judgeMark(ctx, past.Cluster, history.Mark{Era: m.Era, Position: m.Position})
		if err != nil || v.Relation != history.Same {
			return verdicts[v.Relation], err
		}
		oldest = min(cmp.Or(oldest, m.Era), m.Era)
	}
	if oldest >= s.past.first { // this run has lived ever since, so the cluster has not started from copies
		return device.Same, nil
	}
	var lost atomic.Bool
	err := atOnce(stores, func(p variables.Progress) error {
		ctx, cancel := context.WithTimeout(ctx, seedTimeout)
		defer cancel()
		is, err := s.variables.Lost(ctx, p)
		lost.CompareAndSwap(false, is)
		return err
	})
	switch {
	case lost.Load():
		return device.WentBack, nil
	case err != nil && s.past.uptime() < stragglerTime:
		return 0, err
	}
	return device.Same, nil
}

// markForDevices is markAt; 0 stands for the position of the replica here.
func (s *run) markForDevices(pos uint64) device.Mark {
	m := s.markAt(cmp.Or(pos, s.ledger.Pos()))
	return device.Mark{Era: m.Era, Position: m.Position}
}

// servePast is the handler of link.ServicePast. The node has made sure that the client is of this cluster.
func (s *run) servePast(ctx context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	if !s.isServing() {
		return nil, errStarting
	}
	past, err := device.DecodePast(payload)
	if err != nil {
		return nil, err
	}
	past.Cluster = s.store.Cluster()
	verdict, err := s.judgePast(ctx, &past)
	if err != nil {
		return nil, err
	}
	marks := []device.Mark{s.markForDevices(0), gateway.MarkOf(s.variables.Progress())}
	return (&device.Past{Marks: marks, Verdict: verdict}).Append(nil), nil
}

// beginEra comes before each entry that this run appends to ledger 0. After an error nothing may be appended.
func (s *run) beginEra(ctx context.Context) error {
	if s.past.begun.Load() {
		return nil
	}
	if _, err := s.group.ReadIndex(ctx); err != nil { // only the leader has all entries
		return err
	}
	select {
	case s.past.beginning <- struct{}{}:
		defer func() { <-s.past.beginning }()
	case <-ctx.Done():
		return &consensus.NotSubmitted{Cause: ctx.Err()}
	}
	if s.past.begun.Load() {
		return nil
	}
	after, known := s.ledger.Pos(), s.readHistory()
	next := known.Begin(after, time.Now(), rand.Uint64())
	next.Resumed = known.Resumed || s.before.Number != 0 || len(known.Eras) == 0 && after > 0
	entry, err := s.group.Submit(next.Entry(known.version, s.ledger.NextClient()))
	if err != nil {
		return err
	}
	// The entry may be in doubt, but that of the caller is not.
	if _, err := entry.Wait(ctx); err != nil || s.history().Mark(after+1) != next.Mark(after+1) {
		return &consensus.NotLeader{}
	}
	s.past.begun.Store(true)
	return nil
}
