package txn

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file compiles the declaration of a saga (saga.go) into a sagaProgram. Generated code calls SagaKinds when a node gets its
// kinds. Compiling checks the declaration, names the steps, and wraps each function of the application so that it takes and
// returns encoded data. The grains of all runs share the program, and never change it. At run time, definitionFor decides which
// version's steps this build uses to continue a run, or why it cannot continue the run.

// SagaPrefix precedes a saga's name in the kind of its runs' grains.
const SagaPrefix = "saga:"

// maxSagaData bounds the encoded data of a run, and all its signals together. Each step writes them.
const maxSagaData = 256 << 10

// compensationHeadroom is by how much compensations may exceed maxSagaData. A run that has failed because its data has reached
// the limit must still be able to record a refund.
const compensationHeadroom = 64 << 10

// sagaProgram is a compiled saga, as one build knows it. It handles the data of runs as bytes.
type sagaProgram struct {
	name          string
	keep, timeout time.Duration
	current       *sagaDefinition                              // the steps of the declared Version
	earlier       map[uint32]*sagaDefinition                   // from Finishes, by version
	migrations    map[uint32]func(data []byte) ([]byte, error) // from Moves, by version: converts the data
	signals       map[string]SignalCodec                       // the signals that some version awaits
	// allSignals holds all signals of the saga's package, as its schema lists them. A run may still store a signal that no
	// version awaits any more.
	allSignals   []SignalCodec
	codec        any                               // the wire.Codec of the data
	recode       func(data []byte) ([]byte, error) // returns the data as this build encodes it
	errors       *wire.ErrorTable                  // the errors of the saga's package
	data         dataCodec
	dependencies map[any]any // keyed by a nil pointer to their type; see WithDependencies

	unconfirmed persistentFailure // a queue on this silo waits for a permit of a concurrency limit, whose run cannot be reached
}

// persistentFailure holds a *wire.Failing. It is an interface because a field of the concrete type would cause that type to be
// compiled again in each package that has a saga.
type persistentFailure interface {
	NoteLasting(err error, d time.Duration)
	Report(findings *wire.Findings, t wire.Trouble)
}

// sagaDefinition holds the steps of one version.
type sagaDefinition struct {
	version uint32
	hash    uint64 // the hash of the labels. A run stores it, to detect steps that have changed without a new Version
	steps   []*sagaStep
}

// maxTurnDuration returns an upper bound on how long a run's grain may be unable to answer calls, because Steps and their
// compensations hold its turn. Wait allows for that time.
func (p *sagaProgram) maxTurnDuration() (longest time.Duration) {
	for _, def := range append(slices.Collect(maps.Values(p.earlier)), p.current) {
		var sum time.Duration
		for _, s := range def.steps {
			if s.typ == atomicStep || s.typ == childrenStep {
				sum += 2 * min(s.timeout, 24*time.Hour) // so the sum does not overflow
			}
		}

		longest = max(longest, sum)
	}

	return longest
}

// sagaStep is a compiled step.
type sagaStep struct {
	stepConfig
	label    string // the step's type and name, by which records refer to it
	do, undo sagaAction
	// evaluate calls the step's If and At with the run's data. shouldRun is false if the step is skipped. at is zero without At.
	evaluate func(data []byte) (shouldRun bool, at time.Time, err error)
	optional bool // the step has an If

	fallback func(data []byte, cause error) ([]byte, error) // nil without Else
	limitKey func(data []byte) (string, error)
	children *childrenDeclaration

	inLoop       bool
	loop         []*sagaStep // the steps of the loop that this step ends, or nil
	shouldRepeat func(data []byte) (bool, error)
}

// catchesFailure reports whether the step handles its own failure instead of failing the run.
func (s *sagaStep) catchesFailure() bool { return s.hasElse || s.pausesOnFailure }

// hasCompensation reports whether the step has something to do when the run fails.
func (s *sagaStep) hasCompensation() bool { return s.undo != nil || s.typ == childrenStep }

// roundIn returns the step's round in a run, or 0 if it is not inside a loop.
func (s *sagaStep) roundIn(r *sagaRecord) uint64 {
	if !s.inLoop {
		return 0
	}
	return r.roundOf(s.name).Number
}

// sagaAction is an Action on encoded data. It returns the data as the Action has left it, even if the Action returned Later.
type sagaAction func(ctx context.Context, c grains.Caller, data, signal []byte) ([]byte, error)

// SignalCodec is a signal with its encoding, for generated code.
type SignalCodec struct {
	name   string
	codec  any
	recode func([]byte) ([]byte, error) // returns a value as this build encodes it
}

// Codec pairs the signal with the codec of its value. It is for generated code.
func (s SignalOf[V]) Codec(codec wire.Codec[V]) SignalCodec {
	return SignalCodec{s.name, codec, func(b []byte) ([]byte, error) {
		v, err := codec.Decode(b)
		if err != nil {
			return nil, err
		}
		return codec.Append(nil, v), nil
	}}
}

// SagaKinds returns the kind of the grains of a saga, for generated code. Nodes refuse to start with the kinds of an invalid
// declaration.
func SagaKinds[T any](s SagaOf[T], codec wire.Codec[T], errs *wire.ErrorTable, signals ...SignalCodec) []grains.Kind {
	return sagaKinds(s.sagaDeclaration, dataCodecOf(codec), errs, signals)
}

// dataCodec encodes the data of runs, which it takes and returns as a *T.
type dataCodec struct {
	typed  any // the wire.Codec[T]
	decode func([]byte) (any, error)
	encode func(any) []byte

	headroom int // by how many bytes withData lets the data exceed maxSagaData
}

// forCompensation returns the codec for a compensation.
func (c dataCodec) forCompensation() dataCodec {
	c.headroom = compensationHeadroom
	return c
}

//go:noinline
func dataCodecOf[T any](codec wire.Codec[T]) dataCodec {
	decode := func(b []byte) (any, error) {
		v, err := codec.Decode(b)
		return &v, err
	}
	return dataCodec{typed: codec, decode: decode, encode: func(data any) []byte { return codec.Append(nil, *data.(*T)) }}
}

// sagaKinds compiles a saga. For an invalid declaration it returns a kind that only carries the error, which keeps a node from
// starting.
func sagaKinds(s sagaDeclaration, codec dataCodec, errs *wire.ErrorTable, signals []SignalCodec) []grains.Kind {
	p, err := compileSaga(s, codec, errs, signals)
	if err != nil {
		return []grains.Kind{wire.NewVariable(SagaPrefix+s.name, wire.VariableKind{Problem: err})}
	}
	return []grains.Kind{p.grainKind()}
}

func compileSaga(s sagaDeclaration, codec dataCodec, errs *wire.ErrorTable, signals []SignalCodec) (p *sagaProgram, err error) {
	switch {
	case !isSagaName(s.name):
		return nil, errors.New("the name of a saga has 1 to 64 letters, digits, hyphens and underscores")
	case s.version == 0:
		return nil, errors.New("versions count from 1")
	case s.keep < time.Second:
		return nil, fmt.Errorf("Keep(%v) is too short for anybody to get the result: keep runs for a second or more", s.keep)
	case s.timeout < 0:
		return nil, fmt.Errorf("Timeout(%v) is negative", s.timeout)
	}

	p = &sagaProgram{
		name: s.name, keep: s.keep, timeout: s.timeout, codec: codec.typed, data: codec, errors: errs,
		earlier: map[uint32]*sagaDefinition{}, migrations: map[uint32]func([]byte) ([]byte, error){}, signals: map[string]SignalCodec{}, allSignals: signals,
	}

	p.recode = func(data []byte) ([]byte, error) { return withData(codec, data, func(any) error { return nil }) }
	if inBrowser {
		p.compileForBrowser(s)
		return p, nil
	}

	p.unconfirmed = new(wire.Failing)
	p.current, err = compileDefinition(p, s.version, s.steps, codec, signals)
	if err != nil {
		return nil, err
	}

	for _, e := range s.earlier {
		if e.version == 0 || e.version == s.version || p.earlier[e.version] != nil {
			return nil, fmt.Errorf("Finishes(%d) names no other version, or one twice: the saga has Version(%d)", e.version, s.version)
		}

		p.earlier[e.version], err = compileDefinition(p, e.version, e.steps, codec, signals)
		if err != nil {
			return nil, err
		}
	}

	for _, m := range s.migrations {
		if m.version == 0 || m.version >= s.version || p.migrations[m.version] != nil { // two builds must not migrate a run back and forth
			return nil, fmt.Errorf("Moves(%d) names no earlier version, or one twice: the saga has Version(%d)", m.version, s.version)
		}

		p.migrations[m.version] = func(data []byte) ([]byte, error) {
			if m.convert == nil {
				return data, nil
			}
			return withData(codec, data, m.convert)
		}
	}

	return p, nil
}

// compileForBrowser is for programs in a browser, whose steps have no functions. It gives p only what a caller needs: the
// codecs of signals, and the timeouts of steps. The silos check the declaration.
func (p *sagaProgram) compileForBrowser(s sagaDeclaration) {
	def := func(version uint32, steps []stepDeclaration) *sagaDefinition {
		def := &sagaDefinition{version: version}
		for _, d := range steps {
			def.steps = append(def.steps, &sagaStep{stepConfig: d.stepConfig})
		}
		return def
	}

	p.current = def(s.version, s.steps)
	for _, e := range s.earlier {
		p.earlier[e.version] = def(e.version, e.steps)
	}

	for _, signal := range p.allSignals {
		p.signals[signal.name] = signal
	}
}

func compileDefinition(p *sagaProgram, version uint32, steps []stepDeclaration, codec dataCodec, signals []SignalCodec) (*sagaDefinition, error) {
	if len(steps) == 0 {
		return nil, fmt.Errorf("version %d of the saga has no step", version)
	}

	def := &sagaDefinition{version: version}
	hash := fnv.New64a()
	for i, declared := range steps {
		s, err := compileStep(p, declared, codec, signals)
		if err == nil && slices.ContainsFunc(def.steps, func(o *sagaStep) bool { return o.name == s.name }) {
			err = fmt.Errorf("another step is called %s too: give one of them another name with Named", s.name)
		}

		def.steps = append(def.steps, s)
		if err == nil && s.shouldRepeat != nil {
			err = def.closeLoop()
		}

		if err != nil {
			return nil, fmt.Errorf("step %d of version %d of the saga: %w", i+1, version, err)
		}

		_, _ = fmt.Fprintln(hash, s.label)
		if s.loop != nil {
			_, _ = fmt.Fprintln(hash, "back to", s.backTo)
		}
	}

	def.hash = hash.Sum64()
	return def, nil
}

// compileStep checks and compiles one step. For an Await it also adds the signal to p.signals.
func compileStep(p *sagaProgram, d stepDeclaration, codec dataCodec, signals []SignalCodec) (*sagaStep, error) {
	s := &sagaStep{stepConfig: d.stepConfig, do: bindAction(codec, d.do), undo: bindAction(codec.forCompensation(), d.undo)}
	if d.do == nil && d.bindReceiver == nil && d.children == nil {
		return nil, errors.New("its function is nil")
	}

	if s.name == "" && d.do != nil {
		s.name = functionName(d.function)
	}

	switch {
	case s.name == "":
		return nil, errors.New(`a function literal has no name: add .Named("name") to the step`)
	case !isSagaName(s.name):
		return nil, fmt.Errorf("its name is %q: give it one of up to 64 letters, digits, hyphens and underscores", s.name)
	case s.maxAttempts < 0 || s.retryDelay <= 0:
		return nil, fmt.Errorf("Retry(%d, %v) requires 0 or more attempts and a positive delay, such as Retry(5, time.Second)", s.maxAttempts, s.retryDelay)
	case s.timeout < 0 || s.timeout == 0 && s.typ != awaitStep:
		return nil, fmt.Errorf("Timeout(%v) is not positive", s.timeout)
	}

	if err := checkOptions(d); err != nil {
		return nil, err
	}

	s.label = string(s.typ) + " " + s.name
	s.bindOptions(d, codec)

	s.evaluate = func(data []byte) (shouldRun bool, at time.Time, err error) {
		if d.condition == nil && d.startTime == nil {
			return true, at, nil
		}

		_, err = withData(codec, data, func(v any) error {
			shouldRun = d.condition == nil || d.condition(v)
			if shouldRun && d.startTime != nil {
				at = d.startTime(v)
			}
			return nil
		})

		return shouldRun, at, err
	}

	if s.typ != awaitStep {
		return s, nil
	}

	for _, signal := range signals {
		if receive, ok := d.bindReceiver(signal.codec); ok && signal.name == s.name {
			p.signals[s.name] = signal
			s.do = bindAction(codec, receive)
			return s, nil
		}
	}

	return nil, fmt.Errorf("no signal %s is known: declare it at package level beside the saga, do not rename its step, and run go generate", s.name)
}

// checkOptions checks the options of saga_options.go. closeLoop checks the rest of a loop. It is a function, because a method
// would be promoted to StepOf and compiled again for each type of data.
func checkOptions(d stepDeclaration) error {
	switch {
	case d.hasElse && d.fallback == nil:
		return errors.New("the function of its Else is nil")
	case d.backTo != "" && d.shouldRepeat == nil:
		return errors.New("the function of its BackTo is nil")
	case d.hasElse && d.pausesOnFailure:
		return errors.New("it has both Else and PauseOnFailure: remove one")
	case d.hasElse && d.isPivot:
		return errors.New("a pivot cannot have an Else, because nobody would know whether the run can still be compensated: use PauseOnFailure")
	case d.typ == childrenStep && (d.hasElse || d.pausesOnFailure || d.isPivot):
		return errors.New("Children takes no Else, PauseOnFailure or Pivot: note failures in the data, and handle them in the next step")
	case d.typ == childrenStep && !isSagaName(d.childSaga):
		return errors.New("the saga of its children has no valid name: if its variable is assigned later, use txn.Ref")
	case d.typ == childrenStep && (d.maxChildren < 1 || d.maxChildren > maxConcurrency):
		return fmt.Errorf("it has %d children at once: allow 1 to %d", d.maxChildren, maxConcurrency)
	case d.hasLimit && d.typ != callStep:
		return errors.New("only a Call can have a RateLimit, a ConcurrencyLimit or LimitBy: for Children, put it on the Call of the child saga")
	case d.hasRate && (d.rate < 1 || d.period <= 0 || d.period > maxRatePeriod):
		return fmt.Errorf("RateLimit(%d, %v) requires a positive number and a period of up to a year, such as RateLimit(5, time.Second)", d.rate, d.period)
	case d.hasConcurrency && (d.concurrency < 1 || d.concurrency > maxConcurrency):
		return fmt.Errorf("ConcurrencyLimit(%d) is not between 1 and %d", d.concurrency, maxConcurrency)
	case d.hasLimit && !d.hasRate && !d.hasConcurrency:
		return errors.New("LimitBy requires a RateLimit or a ConcurrencyLimit")
	}

	return nil
}

// maxRatePeriod bounds the period of a rate limit, so that no sum of intervals overflows.
const maxRatePeriod = 366 * 24 * time.Hour

// bindOptions gives the step the functions of the options in saga_options.go, wrapped so that they take encoded data.
func (s *sagaStep) bindOptions(d stepDeclaration, codec dataCodec) {
	s.optional = d.condition != nil
	s.children = d.children
	if d.fallback != nil {
		s.fallback = func(data []byte, cause error) ([]byte, error) {
			return withData(codec, data, func(v any) error {
				d.fallback(v, cause)
				return nil
			})
		}
	}

	if d.shouldRepeat != nil {
		s.shouldRepeat = func(data []byte) (repeat bool, err error) {
			_, err = withData(codec, data, func(v any) error {
				repeat = d.shouldRepeat(v)
				return nil
			})
			return repeat, err
		}
	}

	s.limitKey = func(data []byte) (key string, err error) {
		if d.limitKey != nil {
			_, err = withData(codec, data, func(v any) error {
				key = d.limitKey(v)
				return nil
			})
		}

		return key, err
	}
}

func bindAction(codec dataCodec, f dataAction) sagaAction {
	if f == nil {
		return nil
	}

	return func(ctx context.Context, c grains.Caller, data, signal []byte) ([]byte, error) {
		var postponed error
		data, err := withData(codec, data, func(v any) error {
			err := f(ctx, c, v, signal)
			if at, ok := laterOf(err); ok {
				postponed = laterError{at}
				err = nil
			}

			return err
		})
		if err != nil {
			return nil, err
		}

		return data, postponed
	}
}

// withData decodes data, calls f with the decoded value, and encodes the value as f has left it. f is application code, so a
// panic becomes a *stepPanic.
func withData(codec dataCodec, data []byte, f func(any) error) (changed []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &stepPanic{fmt.Sprint(p), debug.Stack()}
		}
	}()

	v, err := codec.decode(data)
	if err != nil {
		return nil, &wire.DecodeFailure{Err: wire.At("the data of the run", err)}
	}

	if err := f(v); err != nil {
		_ = err.Error() // the Error method of a nil pointer may panic: let it do so under the recover above
		return nil, err
	}

	changed = codec.encode(v)
	if len(changed) > max(maxSagaData+codec.headroom, len(data)) { // Only compensations leave data above maxSagaData.
		return nil, dataTooLargeError{dataSizeError(len(changed))}
	}

	return changed, nil
}

// dataTooLargeError means that a function has succeeded, but has left too much data. Another attempt would do the same.
type dataTooLargeError struct{ error }

func (e dataTooLargeError) Unwrap() error { return e.error }

func dataSizeError(size int) error {
	return fmt.Errorf("%w: %d bytes of data, of %d at most: keep large things in a grain, and their key in the run", ErrRunLimit, size, maxSagaData)
}

// stepPanic is the error of a function of the application that has panicked.
type stepPanic struct {
	value string
	stack []byte
}

func (p *stepPanic) Error() string { return "panic: " + p.value }

// functionName returns the name with which a function or method was declared, or "" for a literal. The runtime adds "-fm" to the
// name of a method value, and "[...]" to that of a generic function. It calls a literal "func1", or "1" inside another literal.
func functionName(f any) string {
	full := runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name()
	full = strings.TrimSuffix(strings.TrimSuffix(full, "-fm"), "[...]")
	name := full[strings.LastIndexByte(full, '.')+1:]
	if strings.Trim(strings.TrimPrefix(name, "func"), "0123456789") == "" {
		return ""
	}

	return name
}

func isSagaName(name string) bool {
	return name != "" && len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == ""
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func (p *sagaDefinition) stepByLabel(label string) *sagaStep {
	for _, s := range p.steps {
		if s.label == label {
			return s
		}
	}

	return nil
}

func (p *sagaDefinition) stepByName(name string) *sagaStep {
	for _, s := range p.steps {
		if s.name == name {
			return s
		}
	}

	return nil
}

// findMissing describes something that an unfinished run needs and the definition does not have: the Call that the run has begun,
// or a compensation that it may need. It returns "" if nothing is missing.
func (p *sagaDefinition) findMissing(r *sagaRecord) string {
	if r.hasStepInFlight() && p.stepByLabel(r.Step) == nil {
		return "the " + r.Step
	}

	for _, label := range r.Undo {
		if s := p.stepByLabel(label); s == nil || !s.hasCompensation() {
			return "the compensation of " + stepNameOf(label)
		}
	}

	return ""
}

// findMissingForMigration is findMissing for a run that is about to migrate to this definition. The definition must also have the
// pivots that the run has executed. If a pivot were renamed, the run would execute it again.
func (p *sagaDefinition) findMissingForMigration(r *sagaRecord) string {
	if missing := p.findMissing(r); missing != "" {
		return missing
	}

	isRemoved := func(name string) bool { return p.stepByName(name) == nil }
	if i := slices.IndexFunc(r.Pivots, isRemoved); i >= 0 {
		return fmt.Sprintf("the pivot %s, which the run has executed (if you have renamed it, add .Named(%[1]q))", r.Pivots[i])
	}
	if !r.hasLostPivotNames() {
		return ""
	}

	// Any step that was removed may be the pivot.
	for _, label := range slices.Backward(r.Done) {
		if isRemoved(stepNameOf(label)) {
			return fmt.Sprintf("the step %s, which may be the pivot that the run has executed (if you have renamed it, add .Named(%[1]q))", stepNameOf(label))
		}
	}

	return ""
}

// definitionFor returns the definition with which this build continues an unfinished run: the current definition if the run can
// migrate to it, and otherwise the definition of the run's own version. An error explains why this build cannot continue the run,
// which is then stuck.
func (p *sagaProgram) definitionFor(r *sagaRecord) (*sagaDefinition, error) {
	if p.migrations[r.Version] != nil && p.current.findMissingForMigration(r) == "" {
		return p.current, nil
	}

	ownDefinition := p.earlier[r.Version]
	if r.Version == p.current.version {
		ownDefinition = p.current
	}

	switch {
	case ownDefinition == nil && r.Version > p.current.version:
		return nil, fmt.Errorf("the run has version %d, and this silo's build has version %d: it waits for a silo with the newer build",
			r.Version, p.current.version)
	case ownDefinition == nil && p.migrations[r.Version] != nil:
		return nil, fmt.Errorf("the run cannot move from version %d, because version %d lacks %s: declare Finishes(%[1]d, …) too",
			r.Version, p.current.version, p.current.findMissingForMigration(r))
	case ownDefinition == nil:
		return nil, fmt.Errorf("the run has version %d, and this silo's build has version %d: declare Finishes(%[1]d, …) or Moves(%[1]d, …)",
			r.Version, p.current.version)
	case ownDefinition.hash != r.Plan: // Plan is the hash that the run has stored
		return nil, fmt.Errorf("version %d has other steps in this silo's build than when the run began: restore them, and give the new steps a new Version",
			r.Version)
	case ownDefinition.findMissing(r) != "":
		return nil, fmt.Errorf("version %d lacks %s in this silo's build: restore it", r.Version, ownDefinition.findMissing(r))
	}

	return ownDefinition, nil
}

// stepTypeOf and stepNameOf split the label of a step.
func stepTypeOf(label string) stepType {
	typ, _, _ := strings.Cut(label, " ")
	return stepType(typ)
}

func stepNameOf(label string) string {
	_, name, _ := strings.Cut(label, " ")
	return name
}
