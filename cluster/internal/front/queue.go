package front

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// variableQueue runs the writes and watches that one connection has for one variable, one at a time, on one goroutine.
//
// So no update is sent during a write, and the update after a write has the write's id as its ack. A client that shows its
// writes before they are confirmed can drop each in that same step, and a counter never shows a write twice or not at all.
// The watchers share one follower. The goroutine ends when it has neither jobs nor watchers.
type variableQueue struct {
	conn     *Conn
	variable *variable
	jobs     []func(*variableQueue) // Conn.mu guards it
	woken    chan struct{}          // one: there is a job, or a watcher has stopped

	watchers []*task
	follower *watcher // nil without watchers
}

// enqueue gives a job to the queue of a variable. The caller holds mu.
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
		q.dismiss(nil)
	}
}

func (q *variableQueue) do(job func(*variableQueue)) {
	defer q.conn.recoverPanic()
	job(q)
}

// next returns what to do now; nil ends the goroutine.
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

// listen is the job while there is no other: it waits for a change of the variable, or until the queue is woken.
func (q *variableQueue) listen() {
	_ = q.tell(q.follower.wait(q.conn.life, q.woken), 0, nil) // The watchers have got the error.
}

// tell sends the watchers what has changed, or ends them with err or the error of their follower. Ack is the id of a write, or 0.
// Whole is as in watcher.next.
func (q *variableQueue) tell(err error, ack int64, whole *Update) error {
	var update Update
	var changed bool
	if err == nil {
		update, changed, err = q.follower.next(q.conn.life, whole)
	}
	if err == nil && ack != 0 && !changed { // The update is sent even so.
		err = q.follower.check(q.conn.life)
	}

	if err != nil {
		q.dismiss(err)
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

// dismiss ends the watchers that have stopped, or all with an error.
func (q *variableQueue) dismiss(err error) {
	q.watchers = slices.DeleteFunc(q.watchers, func(t *task) bool {
		ends := err != nil || t.ctx.Err() != nil
		if ends {
			q.conn.finish(t, nil, err)
		}
		return ends
	})
	if len(q.watchers) == 0 && q.follower != nil {
		q.follower.close()
		q.follower = nil
	}
}

func (q *variableQueue) watch(t *task) {
	if err := t.awaitSession(); err != nil {
		q.conn.finish(t, nil, err)
		return
	}

	context.AfterFunc(t.ctx, func() { signal(q.woken) })
	err := wire.ErrPanic // unless the watch begins or fails
	defer func() {
		if err != nil {
			q.conn.finish(t, nil, err)
		}
	}()

	if q.follower == nil {
		q.follower, err = q.variable.newWatcher(q.conn.life)
		if err != nil {
			return
		}
	}

	var whole Update
	err = q.tell(nil, 0, &whole)
	if err == nil { // The earlier watchers must reach the same value.
		q.watchers = append(q.watchers, t)
		_ = q.conn.send(t.update(whole)) // An error ends the connection.
	}
}

var errStopped = fmt.Errorf("the write was stopped before its turn: %w", wire.ErrNotExecuted)

func (q *variableQueue) write(t *task) {
	if err := t.awaitSession(); err != nil {
		q.conn.finish(t, nil, err)
		return
	}

	if t.ctx.Err() != nil { // With an idempotency key the write would run anyway, and hold up those that are still wanted.
		q.conn.finish(t, nil, errStopped)
		return
	}

	err := wire.ErrPanic // unless the write returns
	defer func() { q.conn.finish(t, nil, err) }()

	err = q.variable.write(t.ctx, t.Request)
	if err == nil && q.follower != nil {
		_ = q.tell(q.follower.CatchUp(q.conn.life), t.ID, nil) // The watchers have got the error, and the write has succeeded.
	}
}
