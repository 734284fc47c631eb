package interpreter

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// run is the state of one program in one placement.
type run struct {
	lab     *Lab
	id      int
	program *program.Program
	caller  grains.Caller
	// homes are the values of Key.Home that the run's grains take in turn.
	homes []string
	// isInspected turns the hooks off while the effects are read.
	isInspected atomic.Bool

	mu          sync.Mutex // guards the fields below, and all records and executions of the trace
	trace       *program.Trace
	invocations []*invocation
	grains      []grainState
	hasSlept    map[int]bool
}

// grainState outlives the activations of a grain.
type grainState struct {
	activation hookResult
	reminder   Request
	// activity counts how often the grain's turns have begun or ended a step. exclusiveActivity omits those of readonly methods.
	activity, exclusiveActivity int
}

func (r *run) key(index int) Key {
	return Key{Home: r.homes[index%len(r.homes)], Run: int64(r.id), Index: int64(index)}
}

// update calls change under the run's mutex.
func (r *run) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()

	change()
	r.lab.changes.Add(1)
}

func (r *run) report(format string, arguments ...any) {
	r.update(func() { r.trace.Problems = append(r.trace.Problems, fmt.Sprintf(format, arguments...)) })
}

func (r *run) newExecution(record *program.Record) *program.Execution {
	execution := &program.Execution{}
	r.update(func() { record.Executions = append(record.Executions, execution) })

	return execution
}

// firstExecution is newExecution, but returns nil if the record has an execution already.
func (r *run) firstExecution(record *program.Record) (execution *program.Execution) {
	r.update(func() {
		if len(record.Executions) == 0 {
			execution = &program.Execution{}
			record.Executions = append(record.Executions, execution)
		}
	})

	return execution
}

// firstHook returns a new execution of a grain's hook, or nil if the hook has run before.
func (r *run) firstHook(hooks map[int]*program.Execution, grain int) (execution *program.Execution) {
	r.update(func() {
		if hooks[grain] == nil {
			execution = &program.Execution{}
			hooks[grain] = execution
		}
	})

	return execution
}

func (r *run) isFirstSleep(step int) (isFirst bool) {
	r.update(func() {
		isFirst = !r.hasSlept[step]
		r.hasSlept[step] = true
	})

	return isFirst
}

func (r *run) register(call *invocation) (number int) {
	r.update(func() {
		number = len(r.invocations)
		r.invocations = append(r.invocations, call)
	})

	return number
}

func (r *run) invocation(number int) (call *invocation) {
	r.update(func() { call = r.invocations[number] })
	return call
}

// setReminder keeps the request of a grain's reminder, because a tick has no argument of its own.
func (r *run) setReminder(grain int, request Request) {
	request.At = request.At.UTC()
	r.update(func() { r.grains[grain].reminder = request })
}

func (r *run) reminderOf(grain int) (request Request) {
	r.update(func() { request = r.grains[grain].reminder })
	return request
}
