package interpreter

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
	"github.com/martinelli-go/martinelli/txn"
)

// maxAttempts ends a transaction that would otherwise be repeated until its timeout.
const maxAttempts = 200

// attempt is one run of the function of an outermost transaction.
type attempt struct {
	// ended is closed when the next attempt begins, or the transaction has returned.
	ended chan struct{}
	// goroutines have been started in the attempt. The run's mutex guards the list.
	goroutines []*goroutine
}

// transaction is one run of a Transaction step.
type transaction struct {
	frame  *frame
	record *program.Record
	step   *program.Step
	// current stays nil if the step joins a surrounding transaction.
	current  *attempt
	attempts int
	// activity is the result of frame.conflictingActivity when the last attempt's function returned.
	activity int
}

func (f *frame) transaction(ctx context.Context, record *program.Record, step *program.Step) (string, error) {
	t := &transaction{frame: f, record: record, step: step}
	defer t.endAttempt()

	err := t.run(ctx)
	t.afterReturn(err)

	return "", err
}

func (t *transaction) run(ctx context.Context) error {
	caller := t.frame.caller

	switch t.step.Form {
	case program.AtomicValue:
		return t.checkValue(txn.AtomicValue(ctx, caller, t.attempt))
	case program.ReadAtomic:
		return t.checkValue(txn.ReadAtomic(ctx, caller, t.attempt))
	}

	return txn.Atomic(ctx, caller, func(ctx context.Context) error {
		_, err := t.attempt(ctx)
		return err
	})
}

// beforeCommit runs when the transaction's function ends.
func (t *transaction) beforeCommit() {
	if t.current == nil {
		return
	}

	t.frame.invite() // a call that the function has abandoned may still be running
	t.activity = t.frame.conflictingActivity()
}

// afterReturn records whether another turn of the grain has run during the commit of an outermost transaction. It also checks that
// the method has its turn again.
func (t *transaction) afterReturn(err error) {
	if t.current == nil {
		return
	}

	f := t.frame
	if err == nil && f.conflictingActivity() != t.activity {
		f.run.update(func() { t.record.Interleaved = true })
	}

	overlapped := f.invite()
	if overlapped {
		f.run.report("another turn ran after the transaction #%d had returned", t.step.ID)
	}
}

func (t *transaction) checkValue(reply Reply, err error) error {
	if err == nil && reply.Step != t.step.ID {
		t.frame.run.report("the transaction #%d returned the value of #%d", t.step.ID, reply.Step)
	}

	return err
}

// attempt is the transaction's function.
func (t *transaction) attempt(ctx context.Context) (Reply, error) {
	t.attempts++
	if t.attempts == maxAttempts {
		t.frame.run.report("the transaction #%d was attempted %d times", t.step.ID, maxAttempts)
	}
	if t.attempts >= maxAttempts {
		return Reply{}, errors.New("too many attempts")
	}

	inner := *t.frame
	if inner.attempt == nil {
		t.endAttempt()
		t.current = &attempt{ended: make(chan struct{})}
		inner.attempt = t.current
	}

	defer t.beforeCommit()
	if t.step.Has(program.Joins) {
		defer inner.joinGoroutines()
	}

	return Reply{Step: t.step.ID, At: zonedTime}, inner.execute(ctx, inner.run.newExecution(t.record), t.step.Body)
}

func (t *transaction) endAttempt() {
	if t.current != nil {
		close(t.current.ended)
	}
}

// transactionalMethod is one run of Worker.Transactional. It records what serve and step would, around a method that has to call
// txn.AtomicValue itself.
type transactionalMethod struct {
	transaction
	call      *invocation
	execution *program.Execution
}

func (w *instance) beginTransactional(ctx context.Context, request Request) *transactionalMethod {
	call := w.run().invocation(request.Invocation)
	f := w.run().enter(w.grain, w, call)

	execution := f.run.newExecution(call.record)
	f.arrive(ctx, execution, request.At)

	step := &call.step.Body[0]

	return &transactionalMethod{transaction: transaction{frame: f, record: f.begin(execution, step), step: step}, call: call, execution: execution}
}

// end must be deferred directly, because it recovers.
func (m *transactionalMethod) end(err *error) {
	panicked := recover()
	f := m.frame

	defer f.exit()
	defer f.epilogue(m.call)
	defer f.finish(&m.execution.Result, *err, panicked)

	if panicked == nil {
		m.afterReturn(*err)
	}

	m.endAttempt()
	f.finish(&m.record.Result, *err, panicked)
}
