package front

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// lane does all that a connection wants of one variable, one thing at a time. So no update leaves during a write, and the
// update after it says that it has the write. A client that shows its writes ahead can then drop one in the same step, and a
// counter never shows it twice or not at all. The lane's goroutine ends when it has neither jobs nor watchers.
type lane struct {
	conn     *Conn
	variable *variable
	jobs     []func(*lane) // Conn.mu guards it
	woken    chan struct{} // one: there is a job, or a watcher has stopped

	watchers []*task
	follower *follower // nil without watchers
}

// enqueue gives a job to the lane of a variable. The caller holds mu.
func (c *Conn) enqueue(v *variable, job func(*lane)) {
	l := c.lanes[v.id]
	if l == nil {
		l = &lane{conn: c, variable: v, woken: make(chan struct{}, 1)}
		c.lanes[v.id] = l
		go l.run()
	}
	l.jobs = append(l.jobs, job)
	signal(l.woken)
}

func (l *lane) run() {
	for job := l.next(); job != nil; job = l.next() {
		l.do(job)
		l.dismiss(nil)
	}
}

func (l *lane) do(job func(*lane)) {
	defer l.conn.survive()
	job(l)
}

// next returns what to do now; nil ends the lane.
func (l *lane) next() (job func(*lane)) {
	l.conn.mu.Lock()
	defer l.conn.mu.Unlock()
	switch {
	case len(l.jobs) > 0:
		job = l.jobs[0]
		l.jobs = slices.Delete(l.jobs, 0, 1)
	case len(l.watchers) > 0:
		job = (*lane).listen
	default:
		delete(l.conn.lanes, l.variable.id)
	}
	return job
}

func (l *lane) listen() {
	select {
	case <-l.woken:
	case n := <-l.follower.next():
		l.tell(l.follower.take(n), 0)
	}
}

// tell sends the watchers what has changed, or the error of their follower. Ack is the id of a write, or 0.
func (l *lane) tell(err error, ack int64) {
	if err != nil {
		l.dismiss(err)
		return
	}
	update, changed := l.follower.flush()
	for _, t := range l.watchers {
		if ack != 0 {
			_ = l.conn.send(t.update(update).Int("ack", ack)) // An error ends the connection.
		} else if changed {
			_ = l.conn.send(t.update(update))
		}
	}
}

// dismiss ends the watchers that have stopped, or all with an error.
func (l *lane) dismiss(err error) {
	var stay []*task
	for _, t := range l.watchers {
		if err != nil || t.ctx.Err() != nil {
			l.conn.finish(t, nil, err)
		} else {
			stay = append(stay, t)
		}
	}
	if l.watchers = stay; len(stay) == 0 && l.follower != nil {
		l.follower.close()
		l.follower = nil
	}
}

func (l *lane) watch(t *task) {
	l.watchers = append(l.watchers, t)
	context.AfterFunc(t.ctx, func() { signal(l.woken) })
	if l.follower == nil {
		l.follower = l.variable.follow(l.conn.life)
		if err := l.follower.refresh(); err != nil {
			l.dismiss(err)
			return
		}
		l.follower.flush()
	}
	_ = l.conn.send(t.update(l.follower.whole())) // An error ends the connection.
}

var errStopped = fmt.Errorf("the write was stopped before its turn: %w", wire.ErrNotExecuted)

func (l *lane) write(t *task) {
	if t.ctx.Err() != nil { // With a key it would go on, and hold up those that are still wanted.
		l.conn.finish(t, nil, errStopped)
		return
	}
	err := wire.ErrPanic // unless the write returns
	defer func() { l.conn.finish(t, nil, err) }()
	leaves, err := l.variable.write(t.ctx, t.Request)
	if err == nil && l.follower != nil {
		l.tell(l.follower.catchUp(leaves), t.ID)
	}
}
