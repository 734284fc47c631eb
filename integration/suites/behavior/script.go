package behavior

import (
	"context"
	"sync"
	"sync/atomic"
)

// Step is the number of a function in a [Script]. Unlike the function, it can be an argument of a call.
type Step int

type (
	stepFunc     = func(ctx context.Context, self *actor) (int, error)
	iteratorFunc = func(ctx context.Context, self *actor, yield func(int, error) bool)
	hookFunc     = func(ctx context.Context, self *actor) error
)

// Script holds the code that a test gives to its grains. A test sets the hooks before it calls a grain. They may be nil.
type Script struct {
	onActivate   hookFunc
	onDeactivate hookFunc
	onReminder   hookFunc

	onNewWorker        func()
	onDeactivateWorker func(ctx context.Context, self *worker) error

	activations atomic.Int64 // the number of actors and workers that silos have constructed

	mu        sync.Mutex
	functions []any // each is a stepFunc or an iteratorFunc
}

func (s *Script) step(function stepFunc) Step { return s.add(function) }

func (s *Script) iterator(function iteratorFunc) Step { return s.add(function) }

func (s *Script) add(function any) Step {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.functions = append(s.functions, function)

	return Step(len(s.functions) - 1)
}

func (s *Script) function(step Step) any {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.functions[step]
}
