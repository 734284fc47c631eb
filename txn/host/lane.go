package host

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// lane lets the attempts of one coordinator run one after another, each until it is submitted. Then they do not wound each other.
// It only decides who waits: locks and validation work as without it.
//
// The lane uses one processor, so it is open only while it pays. It opens when more than a quarter of the attempts are wounded
// without having waited for another node or a commit. No wound shows that it is still needed, so it closes after
// tuning.Values.LaneBlocks attempts, and wounds open it again. If more than a quarter of the attempts leave it early, it closes at
// once, and stays closed for a while.
type lane struct {
	mu      sync.Mutex
	open    bool
	score   int // for a change of open: see weigh
	left    int // open: attempts until it closes; closed: attempts until it may open
	holder  *visit
	since   time.Time // when the holder got the lane
	waiting []*visit
	limit   *time.Timer
	passed  uint64 // attempts that have had it
}

const (
	// laneWeight is how many ordinary attempts make up for one that speaks for a change.
	laneWeight = 3
	// laneScore is the score at which the lane opens or closes: 16 wounds in a row open it.
	laneScore = 16 * laneWeight
	// laneRest is how many times shorter than its period the pause is after the lane has failed: 512 attempts, of 4,096.
	laneRest = 8
)

// visit is one attempt's use of a lane. Its fields are guarded by the lane's mu.
type visit struct {
	lane   *lane
	ready  chan struct{} // nil unless it had to wait
	waited bool          // for another node or a commit
}

func (l *lane) isOpen() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// count is how many attempts have had the lane.
func (l *lane) count() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.passed
}

// enter says whether the attempt has to wait.
func (v *visit) enter() (waits bool) {
	l := v.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.open:
	case l.holder == nil:
		l.give(v)
	default:
		v.ready = make(chan struct{})
		l.waiting = append(l.waiting, v)
	}
	return v.ready != nil
}

// await returns when the attempt may run, or ctx has ended.
func (v *visit) await(ctx context.Context) {
	if v.ready == nil {
		return
	}
	select {
	case <-v.ready:
	case <-ctx.Done():
	}
}

// Leave implements link.Branch.Lane.
func (v *visit) Leave() {
	l := v.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.waited = true; l.holder == v {
		l.next(true)
	}
}

// end says that the attempt is submitted or over. It is called once. The visit may be nil.
func (v *visit) end(wounded bool) {
	if v == nil {
		return
	}
	l := v.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.holder == v:
		l.next(false)
	case l.open && v.ready != nil:
		l.waiting = slices.DeleteFunc(l.waiting, func(w *visit) bool { return w == v })
	case l.open:
	case l.left > 0:
		l.left--
	case l.weigh(wounded && !v.waited):
		l.open, l.left = true, tuning.Get().LaneBlocks
	}
}

// weigh counts an attempt, and says whether the lane has to open or to close; mu is held.
func (l *lane) weigh(forChange bool) bool {
	if !forChange {
		l.score = max(l.score-1, 0)
		return false
	}
	if l.score += laneWeight; l.score < laneScore {
		return false
	}
	l.score = 0
	return true
}

// give makes an attempt the holder; mu is held.
func (l *lane) give(v *visit) {
	l.holder, l.since = v, time.Now()
	l.passed++
	if l.limit == nil {
		l.limit = time.AfterFunc(tuning.Get().LaneTime, l.expire)
	} else {
		l.limit.Reset(tuning.Get().LaneTime)
	}
	if v.ready != nil {
		close(v.ready)
	}
}

func (l *lane) expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holder != nil && time.Since(l.since) >= tuning.Get().LaneTime { // else the timer was that of the holder before
		l.next(true)
	}
}

// next takes the lane from its holder, and gives it to the first that waits, or closes it; mu is held.
func (l *lane) next(early bool) {
	l.holder = nil
	l.left--
	switch {
	case l.weigh(early):
		l.close(tuning.Get().LaneBlocks / laneRest)
	case l.left <= 0:
		l.close(0)
	case len(l.waiting) > 0:
		first := l.waiting[0]
		l.waiting[0], l.waiting = nil, l.waiting[1:]
		l.give(first)
	}
}

// close lets all go that wait. The lane does not open during so many attempts; mu is held.
func (l *lane) close(attempts int) {
	for _, v := range l.waiting {
		close(v.ready)
	}
	l.open, l.score, l.left, l.waiting = false, 0, attempts, nil
}

// usesLane says whether the block's attempts count for the lane, and wait for it. A plan has an order of its own, readers keep no
// locks, and a guest's function runs on a client.
func (x *execution) usesLane() bool {
	return x.Silo && x.guest == nil && x.planner == nil && !x.light && tuning.Get().LaneTime > 0
}

// queue returns when the next attempt may run. An error ends the block. The visit is nil if the block does not use the lane.
func (x *execution) queue(ctx context.Context) (*visit, error) {
	next, yields := x.yieldFor, !x.yieldFor.IsPlain()
	x.yieldFor = commit.Holder{}
	if !x.usesLane() && !yields {
		return nil, nil
	}
	v := &visit{lane: &x.lane}
	waits := v.enter()
	if x.opener == nil || !waits && !yields {
		v.await(ctx)
		return v, nil
	}
	if err := x.opener.Queue(ctx, next, func() { v.await(ctx) }); err != nil {
		v.end(false)
		return nil, err
	}
	return v, nil
}

// leaveLane ends the attempt's visit, unless it has ended.
func (x *execution) leaveLane(wounded bool) {
	x.visit.end(wounded)
	x.visit = nil
}
