package front

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// variableQueue runs the writes and watches that one connection has for one variable, one at a time, on one goroutine.
//
// As a result, no update is sent during a write, and the update after a write has the write's id as its ack. A client that shows
// its writes optimistically can drop each local copy in the same step as it applies that update, so a counter never shows a write
// twice or not at all. The watchers share one reader of the variable (guarded_reader.go). The goroutine ends when it has neither
// jobs nor watchers.
type variableQueue struct {
	conn     *Conn
	variable *variable
	jobs     []func(*variableQueue) // guarded by Conn.mu
	woken    chan struct{}          // capacity 1: signals that there is a job, or that a watcher has stopped

	watchers []*task
	reader   *watcher // nil without watchers
}

// enqueue adds a job to the queue of a variable. The caller holds mu.
func (c *Conn) enqueue(v *variable, job func(*variableQueue)) {
	q := c.queues[v.id]
	if q == nil {
		q = &variableQueue{conn: c, variable: v, woken: make(chan struct{}, 1)}
		c.queues[v.id] = q
		go q.run()
	}

	q.jobs = append(q.jobs, job)
	signal(q.woken)
}

func (q *variableQueue) run() {
	for job := q.next(); job != nil; job = q.next() {
		q.do(job)
		q.endWatchers(nil)
	}
}

func (q *variableQueue) do(job func(*variableQueue)) {
	defer q.conn.recoverPanic()
	job(q)
}

// next returns the next job, or nil if the goroutine should end.
func (q *variableQueue) next() (job func(*variableQueue)) {
	q.conn.mu.Lock()
	defer q.conn.mu.Unlock()

	switch {
	case len(q.jobs) > 0:
		job = q.jobs[0]
		q.jobs = slices.Delete(q.jobs, 0, 1)
	case len(q.watchers) > 0:
		job = (*variableQueue).listen
	default:
		delete(q.conn.queues, q.variable.id)
	}

	return job
}

// listen runs while no other job is queued. It waits for a change of the variable, or until the queue is woken.
func (q *variableQueue) listen() {
	_ = q.notify(q.reader.wait(q.conn.lifetime, q.woken), 0, nil) // The watchers have received the error.
}

// notify sends the changes to the watchers, or ends the watchers with err or with the error of their shared reader. ack is the id
// of a write, or 0. whole has the same meaning as in watcher.next.
func (q *variableQueue) notify(err error, ack int64, whole *Update) error {
	var update Update
	var changed bool
	if err == nil {
		update, changed, err = q.reader.next(q.conn.lifetime, whole)
	}
	if err == nil && ack != 0 && !changed { // An update with the ack is sent even without a change.
		err = q.reader.check(q.conn.lifetime)
	}

	if err != nil {
		q.endWatchers(err)
		return err
	}

	for _, t := range q.watchers {
		if ack != 0 {
			_ = q.conn.send(t.update(update).Int("ack", ack)) // An error ends the connection.
		} else if changed {
			_ = q.conn.send(t.update(update))
		}
	}

	return nil
}

// endWatchers ends the watchers that have stopped. If err is not nil, it ends all watchers with err.
func (q *variableQueue) endWatchers(err error) {
	q.watchers = slices.DeleteFunc(q.watchers, func(t *task) bool {
		ends := err != nil || t.ctx.Err() != nil
		if ends {
			q.conn.finish(t, nil, err)
		}
		return ends
	})
	if len(q.watchers) == 0 && q.reader != nil {
		q.reader.close()
		q.reader = nil
	}
}

func (q *variableQueue) watch(t *task) {
	if err := t.awaitSession(); err != nil {
		q.conn.finish(t, nil, err)
		return
	}

	context.AfterFunc(t.ctx, func() { signal(q.woken) })
	err := wire.ErrPanic // reported if starting the watch panics
	defer func() {
		if err != nil {
			q.conn.finish(t, nil, err)
		}
	}()

	if q.reader == nil {
		q.reader, err = q.variable.newWatcher(q.conn.lifetime)
		if err != nil {
			return
		}
	}

	var whole Update
	err = q.notify(nil, 0, &whole)
	if err == nil { // notify has first brought the earlier watchers to the same value.
		q.watchers = append(q.watchers, t)
		_ = q.conn.send(t.update(whole)) // An error ends the connection.
	}
}

var errStopped = fmt.Errorf("the write was cancelled while it was queued: %w", wire.ErrNotExecuted)

func (q *variableQueue) write(t *task) {
	if err := t.awaitSession(); err != nil {
		q.conn.finish(t, nil, err)
		return
	}

	if t.ctx.Err() != nil { // With an idempotency key the write would run anyway, and delay the writes that are still wanted.
		q.conn.finish(t, nil, errStopped)
		return
	}

	err := wire.ErrPanic // reported if the write panics
	defer func() { q.conn.finish(t, nil, err) }()

	err = q.variable.write(t.ctx, t.Request)
	if err == nil && q.reader != nil {
		_ = q.notify(q.reader.CatchUp(q.conn.lifetime), t.ID, nil) // The watchers have received the error, and the write has succeeded.
	}
}
